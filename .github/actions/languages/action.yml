name: Languages
description: Installs languages of the fixtures and foreign clients, in the versions that .ci/languages requires.

inputs:
  names:
    description: The languages to install. Other words are ignored.
    default: python java go node

runs:
  using: composite
  steps:
    # The builds of actions/setup-python are for the runners' own systems, and releases are made in Debian 12.
    - uses: astral-sh/setup-uv@v7
      if: contains(inputs.names, 'python')
      with:
        enable-cache: false
    - shell: bash
      if: contains(inputs.names, 'python')
      run: |
        uv python install 3.15
        dirname "$(uv python find --managed-python 3.15)" >>"$GITHUB_PATH"
    - uses: actions/setup-java@v5
      if: contains(inputs.names, 'java')
      with:
        distribution: temurin
        java-version: 25
    - shell: bash
      if: contains(inputs.names, 'java')
      env:
        MAVEN: 3.10.3
      run: |
        curl -fsSL "https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/$MAVEN/apache-maven-$MAVEN-bin.tar.gz" |
          tar -xz -C "$RUNNER_TEMP"
        echo "$RUNNER_TEMP/apache-maven-$MAVEN/bin" >>"$GITHUB_PATH"
    - uses: actions/setup-go@v6
      if: contains(inputs.names, 'go')
      with:
        go-version-file: src/fixtures/go/go.mod
        cache: false
    - uses: actions/setup-node@v6
      if: contains(inputs.names, 'node')
      with:
        node-version: 26

name: Rust
description: Installs a Rust toolchain as the default, and caches the compiled dependencies.

inputs:
  toolchain:
    description: The toolchain, as rustup names it.
    default: 1.100.1
  cache-key:
    description: Separates the caches of a matrix whose jobs build different things on the same system.
    default: ""

runs:
  using: composite
  steps:
    - shell: bash
      env:
        TOOLCHAIN: ${{ inputs.toolchain }}
      run: |
        rustup toolchain install "$TOOLCHAIN" --profile minimal --component clippy,rustfmt --no-self-update
        rustup default "$TOOLCHAIN"
    - uses: Swatinem/rust-cache@v2
      with:
        key: ${{ inputs.cache-key }}
        # Pull requests read the cache of main. Their own would only evict it.
        save-if: ${{ github.ref == 'refs/heads/main' }}
        cache-on-failure: true

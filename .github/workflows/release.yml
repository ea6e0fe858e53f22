# Makes and checks the packages, and attaches them to the release. A run that is started by hand only keeps them as artifacts.
name: Release

on:
  release:
    types: [published]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  debian:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: linux-x86_64, runner: ubuntu-24.04, packages: archive deb appimage image python node java go }
          - { name: linux-arm64, runner: ubuntu-24.04-arm, packages: archive deb appimage image python }
          - { name: windows-x86_64, runner: ubuntu-24.04, packages: windows }
    runs-on: ${{ matrix.runner }}
    # The runner's own glibc is too new for the packages. Their checks create namespaces, which needs the privileges.
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --init
    timeout-minutes: 120
    env:
      MAINTAINER: ${{ vars.MAINTAINER }}
    steps:
      - uses: actions/checkout@v5
      # Git and Wine refuse a directory of another user.
      - run: chown -R root .
      - name: Install the libraries of a desktop
        run: .ci/packages libx11-xcb1 libxcursor1 libxi6 libxkbcommon-x11-0 libgl1 libegl1 libgl1-mesa-dri
      # Every job writes a wheel.
      - uses: ./.github/actions/languages
        with:
          names: python ${{ matrix.packages }}
      - run: make dist ARGS='${{ matrix.packages }}'
      # Both Linux jobs write and check the wheel without klar. A release can have only one file of that name.
      - run: rm target/dist/klar_kafka-*-any.whl
        if: matrix.name == 'linux-arm64'
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.name }}
          path: target/dist/klar*
          if-no-files-found: error

  macos:
    runs-on: macos-15
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/rust
      - uses: ./.github/actions/languages
        with:
          names: python
      - name: Install the tools of dist/
        run: |
          brew install bash coreutils findutils gnu-tar kcat librsvg
          for tools in coreutils findutils gnu-tar; do
            echo "$(brew --prefix "$tools")/libexec/gnubin" >>"$GITHUB_PATH"
          done
      - run: make dist
      - uses: actions/upload-artifact@v6
        with:
          name: macos-arm64
          path: target/dist/klar*
          if-no-files-found: error

  attach:
    needs: [debian, macos]
    # A system whose packages failed their check does not hold back the others.
    if: ${{ !cancelled() && github.event_name == 'release' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          path: artifacts
      # With `merge-multiple`, files of the same name would overwrite each other unnoticed. `ln` fails instead.
      - name: Collect the packages
        run: find artifacts -type f -exec ln --target-directory=. {} +
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          TAG: ${{ github.event.release.tag_name }}
        run: |
          sha256sum klar* >SHA256SUMS
          gh release upload "$TAG" klar* SHA256SUMS --clobber

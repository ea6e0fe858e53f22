name: Weekly

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-all:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/rust
      - uses: ./.github/actions/languages
      - run: make test-all
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: test-all
          path: |
            target/test-all
            target/trials
            target/compare/*.txt
            tests/fuzz/failures

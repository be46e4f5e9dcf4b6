name: gate
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: rust:1.95-bookworm
      # The tests mount small disks, and make network namespaces.
      options: --privileged --init --shm-size 4g
    steps:
      - uses: actions/checkout@v6
        with: { fetch-depth: 0 }
      - uses: ./.github/actions/tools
      - run: bash .ci/run
      - uses: actions/upload-artifact@v7
        if: always()
        with: { name: test-results, path: target/test-results }

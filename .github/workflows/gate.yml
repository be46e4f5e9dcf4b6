name: gate
on:
  pull_request:
  push:
    branches: [main]
  workflow_call:
permissions:
  contents: read
jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: rust:1.100-bookworm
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
  # The first steps of the README.
  macos:
    runs-on: macos-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - run: brew install redis
      # The runner's Rust can be some weeks old.
      - run: rustup update --no-self-update stable
      - run: cargo build --locked --profile quick
      - name: Take a lock
        timeout-minutes: 5
        run: |
          make run ARGS="--http-port 9121" &
          server=$!
          until redis-cli PING; do kill -0 "$server"; sleep 1; done
          test "$(redis-cli LOCK orders:42 worker-a PX 30000)" -gt 0
          test "$(redis-cli --no-raw LOCK orders:42 worker-b PX 30000 BLOCK 1000)" = "(nil)"
          test "$(redis-cli UNLOCK orders:42 worker-a)" = 1
          redis-cli SHUTDOWN NOSAVE
          wait "$server"

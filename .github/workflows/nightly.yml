name: nightly
on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: The seed of an earlier run, to repeat it
permissions:
  contents: read
jobs:
  # Advisories, licenses and sources of the server's crates: see .cargo/deny.toml.
  dependencies:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
      - run: cargo install --locked cargo-deny@0.19.0
      - run: cargo deny --locked check
  list:
    runs-on: ubuntu-latest
    outputs:
      suites: ${{ steps.list.outputs.suites }}
    steps:
      - uses: actions/checkout@v6
      - id: list
        run: |
          suites=$(git ls-files 'redis-tests/*/test_*.py' | cut -d/ -f2 | jq -cnR '[inputs] | unique - ["kubernetes"]')
          echo "suites=$suites" >>"$GITHUB_OUTPUT"
  # Each suite has a machine of its own, because some measure times.
  suite:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.list.outputs.suites) }}
    runs-on: ubuntu-latest
    timeout-minutes: 180
    container:
      image: rust:1.100-bookworm
      # Simulated disks are in /dev/shm.
      options: --privileged --init --shm-size 4g
    steps:
      - uses: actions/checkout@v6
        with: { fetch-depth: 0 }
      - uses: ./.github/actions/tools
      - run: redis-tests/run "$SUITE"
        env:
          SUITE: ${{ matrix.suite }}
          TEST_SEED: ${{ inputs.seed }}
      - uses: actions/upload-artifact@v7
        if: always()
        with: { name: "${{ matrix.suite }}", path: target/test-results }
  # GitHub's runners lack cgroup v1. The variable has the label of a self-hosted runner: see redis-tests/README.md.
  kubernetes:
    if: vars.CGROUP_V1_RUNNER
    runs-on: ${{ vars.CGROUP_V1_RUNNER }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v6
        with: { fetch-depth: 0 }
      - uses: ./.github/actions/tools
      - run: redis-tests/run kubernetes
      - uses: actions/upload-artifact@v7
        if: always()
        with: { name: kubernetes, path: target/test-results }

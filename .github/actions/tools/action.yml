name: tools
description: Adds the tools of the libraries to a Debian 12 container that has Rust.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        apt-get update -qq
        apt-get install -qq --no-install-recommends python3-venv python3-pip python3-dev openjdk-17-jdk-headless maven
        rustup component add clippy rustfmt
    - uses: actions/setup-go@v6
      with: { go-version: stable, cache: false }
    - uses: actions/setup-node@v6
      with: { node-version: 20 }
    - uses: mamba-org/setup-micromamba@v3
      with: { init-shell: none }

name: tools
description: Adds the languages of the libraries and the suites to a Debian 12 container that has Rust.
runs:
  using: composite
  steps:
    # The checkout belongs to the runner's user, but the steps in a container run as root.
    - shell: bash
      run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
    - uses: mamba-org/setup-micromamba@v3
      with: { init-shell: none }
    # Not setup-python: it installs a build for the runner's Ubuntu, which needs a newer glibc than Debian 12 has.
    - shell: bash
      run: .ci/setup >>"$GITHUB_PATH"

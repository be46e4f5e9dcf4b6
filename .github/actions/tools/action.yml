name: tools
description: Adds the tools of the libraries to a Debian 12 container that has Rust.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        apt-get update -qq
        rustup component add clippy rustfmt
    - uses: actions/setup-python@v6
      with: { python-version: "3.15" }
    - uses: actions/setup-java@v5
      with: { distribution: temurin, java-version: 25 }
    - name: Install Maven
      shell: bash
      run: |
        url=https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/$VERSION/apache-maven-$VERSION-bin.tar.gz
        curl --fail --silent --show-error --location "$url" | tar -xz -C "$RUNNER_TEMP"
        echo "$RUNNER_TEMP/apache-maven-$VERSION/bin" >>"$GITHUB_PATH"
      env:
        VERSION: 3.10.3
    - uses: actions/setup-go@v6
      with: { go-version: "1.27", cache: false }
    - uses: actions/setup-node@v6
      with: { node-version: 26 }
    - uses: mamba-org/setup-micromamba@v3
      with: { init-shell: none }

name: audit
on:
  schedule:
    - cron: "17 4 * * *"
  pull_request:
    paths: ["**/Cargo.lock", .cargo/audit.toml]
permissions:
  contents: read
jobs:
  audit:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
      - run: cargo install --locked cargo-audit
      - run: cargo audit
      - run: cargo audit --file clients/rust/Cargo.lock
      - run: cargo audit --file benches/load/Cargo.lock
      - run: cargo audit --file benches/libraries/rust/Cargo.lock

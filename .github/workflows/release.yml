name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-latest
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v6
      - uses: ./.github/actions/tools
      - run: test "v$(.ci/release --check)" = "$GITHUB_REF_NAME"
      - run: make release
      - uses: actions/upload-artifact@v7
        with: { name: dist, path: target/dist }
  draft:
    needs: build
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with: { name: dist, path: dist }
      - run: gh release create "$GITHUB_REF_NAME" dist/* --repo "$GITHUB_REPOSITORY" --draft --notes "See docs/upgrade.md."
        env:
          GH_TOKEN: ${{ github.token }}

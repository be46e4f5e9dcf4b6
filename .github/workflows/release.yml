name: release
on:
  push:
    tags: ["v*"]
  release:
    types: [published]
permissions:
  contents: read
jobs:
  gate:
    if: github.event_name == 'push'
    uses: ./.github/workflows/gate.yml
  build:
    if: github.event_name == 'push'
    runs-on: ubuntu-latest
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v6
      - uses: ./.github/actions/tools
      - run: test "v$(.ci/release --check)" = "$GITHUB_REF_NAME"
      - run: .ci/install qemu-aarch64:qemu-user
      - run: make release
      - run: redis-tests/run install/test_processors.py
        env:
          PACKAGED: "yes"
          HOLDFAST_BIN: target/packaging/x86_64/x86_64-unknown-linux-gnu/packaged/holdfast
      - uses: actions/upload-artifact@v7
        with: { name: dist, path: target/dist }
  draft:
    needs: [gate, build]
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with: { name: dist, path: dist }
      - run: gh release create "$GITHUB_REF_NAME" dist/* --repo "$GITHUB_REPOSITORY" --draft --notes "See docs/changelog.md."
        env:
          GH_TOKEN: ${{ github.token }}
  # A registry has no drafts, so this waits until somebody has published the draft.
  image-and-chart:
    if: github.event_name == 'release'
    runs-on: ubuntu-latest
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v6
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      # A release that somebody has created by hand lacks these files, and has not passed the gate.
      - name: Unpack the binaries
        working-directory: ${{ runner.temp }}
        run: |
          gh release download "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --pattern SHA256SUMS --pattern '*-linux-gnu.tar.gz'
          sha256sum --check --ignore-missing SHA256SUMS
          mkdir -p files/amd64 files/arm64
          tar -xf holdfast-*-x86_64-unknown-linux-gnu.tar.gz -C files/amd64 --strip-components 1
          tar -xf holdfast-*-aarch64-unknown-linux-gnu.tar.gz -C files/arm64 --strip-components 1
        env:
          GH_TOKEN: ${{ github.token }}
      - name: Log in
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - name: Publish
        run: |
          version=$(.ci/release --check)
          test "v$version" = "$GITHUB_REF_NAME"
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          build() {
              docker buildx build --file docs/deploy/Dockerfile --build-context "files=$RUNNER_TEMP/files" \
                  --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" "$@" .
          }
          for platform in linux/amd64 linux/arm64; do
              build --platform "$platform" --tag holdfast:trial --load
              docker run --rm --platform "$platform" holdfast:trial --version
          done
          build --platform linux/amd64,linux/arm64 --tag "$image:$version" --push
          # The published chart knows its image.
          sed -i "s|^  repository: .*|  repository: $image|" docs/deploy/chart/values.yaml
          helm package docs/deploy/chart
          helm push "holdfast-$version.tgz" "oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"

# Publishes a release when a tag such as v0.10.0 is pushed and its tests pass.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml

  build:
    runs-on: ubuntu-24.04
    # Binaries that are built on Debian 12 run on all supported distributions.
    container: node:26-bookworm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        run: test "$GITHUB_REF_NAME" = "v$(node -p 'require("./package.json").version')"
      - name: Install the cross compiler
        run: |
          apt-get update -qq
          apt-get install -qq --no-install-recommends g++-aarch64-linux-gnu
      - name: Build
        run: |
          # The checkout belongs to the runner's user, and the build asks git for the commit.
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          npm run release -- --url "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME"
      - name: Test the ciphers with the packaged Node
        run: |
          unpacked=$(mktemp -d)
          tar -xzf build/release/shoal-*+node-linux-x64.tar.gz -C "$unpacked" --strip-components 1
          "$unpacked/bin/node" scripts/test.mjs test/dataplane/io/native-cipher.test.ts
      - name: Install the result
        run: build/release/install.sh
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: build/release
          if-no-files-found: error

  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check SHA256SUMS
          address="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME"
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Shoal ${GITHUB_REF_NAME#v}" \
            --notes "Install: \`curl -fsSL $address/install.sh | sh\`. CHANGELOG.md has the changes." -- *

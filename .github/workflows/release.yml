# Publishes a release when a tag such as v1.2.3 is pushed. CONTRIBUTING.md describes the steps before the tag.
# The logic is in e2e/release, where it also runs without GitHub.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions: {}

concurrency: release-${{ github.ref }}

defaults:
  run:
    shell: bash

jobs:
  check:
    uses: ./.github/workflows/check.yml
    permissions:
      contents: read

  advisories:
    uses: ./.github/workflows/advisories.yml
    permissions:
      contents: read

  # This job runs the build scripts of all dependencies, so it may not write anything.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - name: Check that the tag matches the version
        run: e2e/release/notes "$GITHUB_REF_NAME"
      - name: Install the toolchains
        run: |
          rust=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
          rustup toolchain install "$rust" --profile minimal --target aarch64-unknown-linux-gnu
          rustup default "$rust"
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends crossbuild-essential-arm64 debian-archive-keyring qemu-user zstd
      - name: Build the packages
        run: >-
          make dist ARCHITECTURES="amd64 arm64" REGISTRY="ghcr.io/${GITHUB_REPOSITORY,,}"
          SOURCE_URL="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
      - name: Run the binaries of both architectures
        run: e2e/release/verify dist && ls dist/zab-compatible-image-*.tar
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: dist
          path: dist
          if-no-files-found: error
          retention-days: 7

  publish:
    needs: [check, advisories, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write # the release
      packages: write # the images and the chart
      id-token: write # the signatures
      attestations: write # the provenance
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          name: dist
          path: dist
      - name: Push the images and the chart
        env:
          TOKEN: ${{ github.token }}
        run: |
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          e2e/tool cosign login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          e2e/release/publish dist
      # The signer is this workflow, and the signatures go into Sigstore's public log.
      - name: Sign the images, the chart and the checksums
        run: e2e/release/sign dist > "$RUNNER_TEMP/subjects"
      # Most of GitHub's plans offer attestations only to public repositories.
      - if: ${{ !github.event.repository.private }}
        uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
        with:
          subject-checksums: ${{ runner.temp }}/subjects
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
          IS_PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: |
          e2e/release/notes "$GITHUB_REF_NAME" > "$RUNNER_TEMP/notes.md"
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --title "zab ${GITHUB_REF_NAME#v}" \
            --notes-file "$RUNNER_TEMP/notes.md" --prerelease="$IS_PRERELEASE"

# Runs `make demo` as a new user would: with local servers, and with the operator on a kind cluster of three zones.
name: Demo

on:
  push:
    branches: [main]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: demo-${{ github.ref }}
  cancel-in-progress: true

jobs:
  local:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - name: Install the toolchain
        run: |
          rust=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
          rustup toolchain install "$rust" --profile minimal
          rustup default "$rust"
      - run: make demo

  kind:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      # The runner has Docker, kubectl and Helm. This version of kind starts Kubernetes 1.34.
      - name: Install the toolchain and kind
        run: |
          rust=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
          rustup toolchain install "$rust" --profile minimal
          rustup default "$rust"
          GOBIN=$RUNNER_TEMP/bin go install sigs.k8s.io/kind@v0.30.0
          echo "$RUNNER_TEMP/bin" >> "$GITHUB_PATH"
      - run: kind create cluster --config e2e/demo/kind.yaml --wait 5m
      - run: make demo CONTEXT=kind-zab
      - name: Check that the ensemble survives the loss of a zone
        run: kubectl --context kind-zab --namespace zab-demo wait zab/three-zones --for=condition=ZoneFailureTolerant
      - run: make demo-down CONTEXT=kind-zab
      - name: Check that the demo left no namespace and no CRD
        run: |
          left=$(kubectl --context kind-zab get namespaces,customresourcedefinitions --output=name)
          if grep zab <<< "$left"; then exit 1; fi

# shellcheck shell=bash disable=SC2034 # the scripts that source this file use its variables
# What the release scripts share.

repository=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

# The supported architectures: the name in images and archives, and the name of the compilers.
declare -A machine_of=([amd64]=x86_64 [arm64]=aarch64)

# The oldest glibc on which the archives' binaries run.
oldest_glibc=2.17

release_cache=${XDG_CACHE_HOME:-$HOME/.cache}/zab-release

# The file with the signature of SHA256SUMS.
signature=SHA256SUMS.sigstore.json

fail() {
  printf '%s: %s\n' "$0" "$*" >&2
  exit 1
}

require() { # COMMAND ADVICE
  command -v "$1" > /dev/null || fail "$1 is missing: $2"
}

workspace_version() { sed -n 's/^version = "\(.*\)"$/\1/p' "$repository/Cargo.toml"; }

# Uses the flags of the lab's tools, so that Go compiles its standard library only once. Paths must be absolute.
ociarchive() { # OPTION...
  CGO_ENABLED=0 go -C "$repository/e2e/lab/tools" run -buildvcs=false -trimpath -gcflags='all=-l -dwarf=false' \
    ./ociarchive "$@"
}

# Runs the user's Helm, or else the pinned one.
run_helm() { # ARGUMENT...
  if command -v helm > /dev/null; then helm "$@"; else "$repository/e2e/tool" helm "$@"; fi
}

# Sets `packages` to the absolute path of a directory that `make dist` wrote, and checks its files.
open_packages() { # DIRECTORY
  [[ -f $1/SHA256SUMS ]] || fail "$1/SHA256SUMS does not exist; expected a directory that 'make dist' wrote"
  packages=$(realpath -- "$1")
  env -C "$packages" sha256sum --check --quiet SHA256SUMS ||
    fail "the files in $1 do not match SHA256SUMS; build or download them again"
}

# Sets `chart` to the file of the chart in `packages`, and `registry` to the registry that it names.
open_chart() {
  chart=$(printf '%s' "$packages"/zab-operator-*.tgz)
  registry=$(run_helm show chart "$chart" | sed -n 's|^  zab.dev/registry: ||p')
  [[ $registry != localhost ]] || fail "the packages name no registry; build them with 'make dist REGISTRY=...'"
}

# shellcheck shell=bash disable=SC2154 # e2e/check and e2e/stages.sh set the variables
# Finds the stages and the crates that the changes in the work tree affect.
#
# A stage that passes records the Git tree that it tested in target/passed. Without that record, it is affected.

passed=$target/passed

harness="e2e/src e2e/workload e2e/clients/java server/testkit"
# What every stage on Kubernetes installs or applies.
kubernetes="crds charts e2e/lab docs/examples $harness"

# Prints the sources of these packages, and of all packages in this repository that they are built from.
sources_of() { # PACKAGE...
  local packages
  # If cargo fails, every file counts.
  packages=$(cargo tree --quiet --edges normal --prefix none --format '{p}' "${@/#/--package=}") || { echo . && return; }
  sed -n "s|.* ($(pwd -P)/\([^)]*\)).*|\1/src \1/build.rs \1/Cargo.toml|p" <<< "$packages" | sort -u | tr '\n' ' '
}

# Prints the paths that a stage tests, as Git pathspecs: the programs that it runs, and its own files. A stage that is not
# listed is always affected.
paths_of() { # STAGE
  case $1 in
    format) echo "*.rs rustfmt.toml" ;;
    lints) echo "*.rs *Cargo.toml clippy.toml" ;;
    scripts) echo ". :!*.rs :!*.md :!*/testdata/*" ;;
    integrations_vet) echo "e2e/integrations" ;;
    dependencies) echo "deny.toml *Cargo.toml" ;;
    namespaces) echo "$(sources_of zab-server zab-client) server/tests server/testdata server/testkit server/packaging" ;;
    isolation) echo "$(sources_of zab-server zab-operator) server/tests server/testkit operator/tests/controller" ;;
    examples) echo "$(sources_of zab-client) server/client" ;;
    simulator) echo "$(sources_of zab-sim) server/sim" ;;
    histories) echo "$(sources_of zab-planner zab-driver) operator/planner" ;;
    restores) echo "$(sources_of zab-server zab-cli) operator/cli/tests/cli/restore" ;;
    chart) echo "charts crds e2e/monitoring e2e/check-chart-upgrades e2e/check-ensemble-chart e2e/check-sidecar e2e/check-install e2e/demo *Dockerfile docs/examples docs/monitoring.md docs/runbooks" ;;
    interop) echo "$(sources_of zab-server zab-cli) server $harness e2e/clients/kazoo e2e/clients/clickhouse e2e/tests/interop docs/reference docs/standbys/hosts.md docs/quickstart-server.md e2e/clients/curator/pom.xml" ;;
    previous_zookeeper) echo "$(sources_of zab-server) $harness e2e/tests/interop/*java_ensemble* e2e/tests/interop/*migration*" ;;
    fuzzy_snapshots) echo "$(sources_of zab-server zab-cli) $harness e2e/tests/interop/moving/fuzzy*" ;;
    busy_zookeeper) echo "$(sources_of zab-server zab-cli) $harness e2e/tests/interop/moving" ;;
    disks) echo "$(sources_of zab-server zab-cli) $harness e2e/tests/interop/storage/disks*" ;;
    s3) echo "$(sources_of zab-server zab-cli) operator/cli $harness e2e/tests/interop/storage/backup*" ;;
    azure) echo "$(sources_of zab-server zab-cli) server/testkit operator/cli/tests/cli/backup*" ;;
    bench) echo "$(sources_of zab-server zab-bench) $harness" ;;
    curator) echo "$(sources_of zab-server zab-cli) operator/cli/tests/cli/proxy* $harness e2e/clients/curator e2e/tests/interop/clients/curator* docs/moving/trial.md" ;;
    abuse) echo "$(sources_of zab-server) $harness e2e/tests/interop/faults/abuse.rs e2e/tests/interop/faults/leases.rs server/tests/server/start/shards.rs" ;;
    demo) echo "$(sources_of zab-server zab-workload) Makefile e2e/demo e2e/lab e2e/tests/demo $harness" ;;
    fleet) echo "$(sources_of zab-operator) $kubernetes e2e/tests/kubernetes/fleet" ;;
    cluster) echo "$(sources_of zab-server zab-operator) $kubernetes e2e/monitoring e2e/tests/kubernetes/cluster*" ;;
    installation) echo "$(sources_of zab-server zab-operator zab-cli) $kubernetes Makefile e2e/release server/packaging operator/packaging *Dockerfile docs/quickstart-kubernetes.md docs/releases.md README.md e2e/tests/kubernetes/installation" ;;
    swap) echo "$(sources_of zab-server zab-cli) server/packaging e2e/release $kubernetes e2e/tests/kubernetes/installation/swap.rs" ;;
    operator | backup) echo "$(sources_of zab-server zab-operator zab-cli) $kubernetes e2e/tests/kubernetes/operator" ;;
    ordinary_day) echo "$(sources_of zab-server zab-operator zab-cli) $kubernetes e2e/clients/sessions e2e/clients/curator/pom.xml e2e/tests/kubernetes/clients" ;;
  esac
}

# Prints the id of a Git tree with the files as they are now, committed or not. Prints nothing outside a repository.
work_tree() {
  local index
  index=$(mktemp -u)
  cp -p "$(git rev-parse --git-path index 2> /dev/null)" "$index" 2> /dev/null || return 0
  GIT_INDEX_FILE=$index git add --all 2> /dev/null && GIT_INDEX_FILE=$index git write-tree
  rm -f "$index"
}

remember_pass() { mkdir -p "$passed" && echo "$tree" > "$passed/$1"; } # STAGE
forget_pass() { rm -f "$passed/$1"; }                                  # STAGE

# Prints the files that changed since a stage last passed. Fails if that is not known.
changed_files() { # STAGE PATHSPEC...
  [[ -n $tree && -s $passed/$1 ]] && git diff --name-only --no-renames "$(< "$passed/$1")" "$tree" -- "${@:2}" 2> /dev/null
}

is_affected() { # STAGE...: whether one of them is
  local stage own paths changed
  for stage in "$@"; do
    own=$(paths_of "$stage")
    [[ -n $own ]] || return 0
    # The dependencies and the stages themselves affect every stage. The page about the lab affects none.
    read -ra paths <<< "Cargo.toml Cargo.lock e2e/stages.sh e2e/tool :!e2e/lab/README.md $own"
    changed=$(changed_files "$stage" "${paths[@]}") || return 0
    [[ -z $changed ]] || return 0
  done
  return 1
}

# Prints the name of the package that contains a file, or nothing.
package_with() { # FILE
  local directory=$1
  until [[ -f $directory/Cargo.toml ]]; do directory=$(dirname "$directory"); done
  [[ $directory = . ]] || awk -F '"' '/^name = / { print $2; exit }' "$directory/Cargo.toml"
}

# Prints a nextest filter for the tests of a Rust file and of its submodules.
tests_in() { # FILE
  local module
  module=$(basename "$1" .rs)
  printf '(package(%s)' "$(package_with "$1")"
  # The root of a crate has no name in the paths of its tests.
  [[ $module =~ ^(main|lib)$ || $(dirname "$1") = */tests ]] || printf ' & test(/(^|::)%s::/)' "$module"
  printf ')'
}

# Prints a nextest filter for the changed crates, their dependents and the repository rules.
affected_tests() {
  local changed file package reader filter="package(zab-tidy)"
  changed=$(changed_files units) || { echo "all()" && return; }
  for file in $changed; do
    package=$(package_with "$file")
    # Outside its module `kubernetes`, the command uses only `planner::users`. Its other tests are left out while that holds.
    if [[ $package = zab-planner && $file != */src/users* ]] &&
      ! git grep -q --untracked -e planner:: --and --not -e planner::users -- operator/cli ':!operator/cli/src/kubernetes*'; then
      filter+=" | (rdeps($package) - (package(zab-cli) - test(/^kubernetes::/)))"
    elif [[ -n $package ]]; then
      filter+=" | rdeps($package)"
    elif [[ $file = *.md ]]; then
      # A test that reads a page has its name at the end of a string.
      for reader in $(git grep -lF "${file##*/}\"" -- '*.rs'); do filter+=" | $(tests_in "$reader")"; done
    else
      # Tests of several crates read the examples, the CRDs and the chart.
      echo "all()" && return
    fi
  done
  echo "$filter"
}

# shellcheck shell=bash
# The test stages that e2e/check runs. The comment after a stage's name is its description.
#
# Every cargo command names the whole workspace. Selecting packages would change features and recompile dependencies.

lab=e2e/lab/lab
cache=${ZAB_LAB_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/zab-lab}
target=${CARGO_TARGET_DIR:-$PWD/target}
previous_release=$(tail -n 1 server/testkit/releases.txt)
# Property tests use the same cases in every run, so a failure points at the change. The long stages draw new ones.
export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED-1}
# The directory of the server and the command that the tests start.
binaries=$target/debug

# Debian installs the Kerberos KDC, logrotate and ClickHouse outside the path of an ordinary user.
PATH=$PATH:/usr/sbin

# What the stages need from Debian, each as NEED=PACKAGE. `make test` needs only the first list.
test_packages=(
  javac=default-jdk-headless mvn=maven python3=python3 python3-venv=python3-venv python3-dev=python3-dev 'g++=g++'
  krb5-config=libkrb5-dev ip=iproute2
)
other_packages=(
  promtool=prometheus jq=jq curl=curl podman=podman docker-registry=docker-registry faketime=faketime ss=iproute2
  skopeo=skopeo make=make chromium=chromium font=fonts-dejavu-core iptables=iptables npm=npm
  krb5kdc=krb5-kdc kadmin.local=krb5-admin-server kinit=krb5-user libzookeeper=libzookeeper-mt-dev
  unzip=unzip zstd=zstd bzip2=bzip2 logrotate=logrotate rsync=rsync system-python3-venv=python3-venv
)
# Only the stage `vm` needs these.
vm_packages=(debootstrap=debootstrap qemu-system-x86_64=qemu-system-x86)
# Only the stages `applications` and `backup_long` need this.
application_packages=(clickhouse-server=clickhouse-server)
# Only the stage `resolvers` needs this.
resolver_packages=(musl-gcc=musl-tools)

has() { # NEED: a command, or one of the names below
  case $1 in
    Linux) [[ $(uname -s) = Linux ]] ;;
    root) ((EUID == 0)) ;;
    # The same options as in server/testkit/src/namespace.rs.
    namespaces)
      local user=(--user --map-root-user)
      if has root; then user=(); fi
      unshare ${user[@]+"${user[@]}"} --net --mount sh -c 'ip link set lo up && mount --bind /etc/hosts /etc/hosts'
      ;;
    rustfmt) cargo fmt --version ;;
    clippy) cargo clippy --version ;;
    shellcheck-0.11) e2e/tool shellcheck --version ;;
    # e2e/tool installs the S3 server with micromamba, or takes it from the PATH.
    seaweedfs) has micromamba || has weed ;;
    libzookeeper) gcc -E -include zookeeper/zookeeper.h -x c /dev/null ;;
    python3-venv) python3 -c 'import ensurepip, venv' ;;
    # The older releases of ClickHouse run on this one, whatever the PATH has.
    system-python3-venv) /usr/bin/python3 -c 'import ensurepip, venv' ;;
    # pip compiles kazoo's Kerberos binding.
    python3-dev) [[ -f $(python3 -c 'import sysconfig; print(sysconfig.get_path("include"))')/Python.h ]] ;;
    # Chromium needs a font to draw the status page.
    font) [[ -n $(find /usr/share/fonts -name DejaVuSans.ttf) ]] ;;
    *) command -v "$1" ;;
  esac > /dev/null 2>&1
}

# Prints the Debian packages that the plan needs and this host lacks.
missing_packages() {
  local entry entries=("${test_packages[@]}")
  [[ ${plan:-} = plan_test ]] || entries+=("${other_packages[@]}")
  [[ ${plan:-} != plan_long ]] || entries+=("${vm_packages[@]}" "${application_packages[@]}" "${resolver_packages[@]}")
  for entry in "${entries[@]}"; do has "${entry%=*}" || printf '%s ' "${entry#*=}"; done
}

why_not() { # STAGE: prints why this host cannot run the stage, or nothing
  local needs=() need missing=
  case $1 in
    tools)
      missing=$(missing_packages)
      [[ -z $missing ]] || { has root && has apt-get; } || echo "needs root and apt-get to install ${missing% }"
      return
      ;;
    format) needs=(rustfmt) ;;
    lints) needs=(clippy) ;;
    namespaces) needs=(Linux namespaces) ;;
    components | lab | main_job | operator | stories | fleet | upgrade | fixtures | soak_operator) needs=(lab) ;;
    demo) needs=(Linux make) ;;
    demo_long) needs=(lab make podman docker-registry curl unzip zstd bzip2) ;;
    azure) needs=(npm) ;;
    s3) needs=(curl seaweedfs) ;;
    backup) needs=(lab curl javac mvn seaweedfs) ;;
    backup_long) needs=(lab curl javac mvn seaweedfs clickhouse-server) ;;
    cluster) needs=(lab python3 promtool curl) ;;
    installation) needs=(lab make skopeo docker-registry dpkg curl unzip zstd) ;;
    soak_servers | soak_leak) needs=(root namespaces go ss iptables) ;;
    faults | sites) needs=(lab javac mvn) ;;
    node_replacement | ordinary_day | secured_day | tenants | zone_loss) needs=(lab javac mvn python3 g++ krb5-config libzookeeper) ;;
    swap) needs=(lab javac mvn dpkg) ;;
    release_images) needs=(lab make skopeo docker-registry podman dpkg curl unzip zstd) ;;
    vm) needs=(root namespaces go make dpkg curl unzip zstd "${vm_packages[@]%=*}") ;;
    oldest_kubernetes) needs=(lab micromamba) ;;
    scripts) needs=(go npm python3 python3-venv shellcheck-0.11) ;;
    interop_short) needs=(Linux javac mvn python3 python3-venv python3-dev g++ krb5-config) ;;
    chart) needs=(go jq python3 promtool) ;;
    helm4 | integrations) needs=(lab micromamba jq) ;;
    macos) needs=(rustup) ;;
    integrations_vet) needs=(go) ;;
    curator | recipes | differential | disks | sick_disks | previous_zookeeper | fuzzy_snapshots | busy_zookeeper) needs=(javac mvn) ;;
    apache) needs=(Linux namespaces javac mvn) ;;
    elections) needs=(javac mvn python3 g++ krb5-config go) ;;
    applications) needs=(Linux javac mvn clickhouse-server python3 g++ krb5-config) ;;
    resolvers) needs=(root namespaces go javac gcc musl-gcc ss) ;;
    fuzz) needs=(g++) ;;
    kazoo) needs=(python3 g++ krb5kdc kadmin.local kinit krb5-config) ;;
    interop | interop_long)
      needs=(Linux javac mvn python3 python3-venv python3-dev promtool curl ss faketime g++ krb5kdc kadmin.local kinit krb5-config chromium jq logrotate rsync system-python3-venv)
      [[ $1 = interop ]] || needs+=(root seaweedfs)
      ;;
  esac
  for need in ${needs[@]+"${needs[@]}"}; do
    case $need in
      # The probe prints its own reason.
      lab) "$lab" probe 2>&1 || return 0 ;;
      Linux) has Linux || { echo "needs Linux" && return; } ;;
      namespaces) has namespaces || { echo "needs network and mount namespaces (unshare, ip), which this host does not allow" && return; } ;;
      *) has "$need" || missing+=" $need" ;;
    esac
  done
  [[ -z $missing ]] || echo "needs$missing"
}

# Points the tests that put load on a server at the optimized one.
use_optimized_server() { binaries=$("$lab" binaries); }

# Many ensembles under load need the optimized server too.
use_optimized_images() { "$lab" images --optimized; }

# Prints a new seed, or SEED, and says how to repeat the run.
draw_seed() { # STAGE
  local seed=${SEED:-$((SRANDOM % 1000000000))}
  echo "seed $seed; to repeat this run: SEED=$seed e2e/check $1" >&2
  echo "$seed"
}

# Runs a command, and fails unless it reports `passes` tests, or any. A filter that selects nothing would otherwise pass.
expect_tests() { # COMMAND...
  local output
  { output=$("$@" | tee >(cat >&3)) || return; } 3>&1
  grep -q "^test result: ok. ${passes:-[1-9][0-9]*} passed" <<< "$output" || { echo "too few tests ran" && return 1; }
}

# Leaves out the crates in which cargo's arguments select no test.
test_all_crates() { # ARGUMENT...
  cargo test --workspace "$@" 2>&1 |
    grep --line-buffered -vE '^$|^ +(Running|Doc-tests) |^running 0 tests|^test result: ok. 0 passed'
}

# Prints the path of a test binary. A plan has built it already, and calling cargo would wait for a build in the background.
test_binary() { # TEST
  [[ -n ${plan:-} ]] || compile_named_tests "$1" >&2
  realpath -e "$target/tests/$1"
}

compile_named_tests() { # TEST...
  local log=$target/tests/build-$$.log binary name
  mkdir -p "$target/tests"
  cargo build --workspace --bin=zab{,-server,-operator,-workload,-demo} "${@/#/--test=}"
  cargo test --workspace --no-run --color=never "${@/#/--test=}" 2>&1 | tee "$log"
  while read -r binary; do
    name=${binary##*/}
    ln -sfn "$(realpath "$binary")" "$target/tests/${name%-*}"
  done < <(sed -n 's/^ *Executable .*(\(.*\))$/\1/p' "$log")
  rm "$log"
}

with_binaries() { # COMMAND...
  ZAB_SERVER=$binaries/zab-server ZAB_CLI=$binaries/zab ZAB_OPERATOR=${ZAB_OPERATOR:-$target/debug/zab-operator} "$@"
}

run_test() { # TEST ARGUMENT...
  expect_tests with_binaries "$(test_binary "$1")" "${@:2}"
}

test_in_lab() { # TEST ARGUMENT...
  expect_tests with_binaries "$lab" exec -- "$(test_binary "$1")" "${@:2}"
}

# Runs the tests of backups and of moving in. They cannot download in the lab's network, so that is done first.
test_backups_in_lab() { # ARGUMENT...
  use_optimized_images
  e2e/tool weed version
  run_test operator moving_in::zookeeper_jars_are_downloaded
  test_in_lab operator backup:: moving_in:: --nocapture "$@"
}

# Runs tests of real clients on a new lab that has the default timers.
test_clients() { # FILTER
  local status=0
  "$lab" down
  run_test clients programs_are_built
  ZAB_LAB_NODE_TIMERS=default "$lab" up
  use_optimized_images
  test_in_lab clients "$1" --test-threads=1 --nocapture || status=$?
  "$lab" down
  return "$status"
}

# Runs a command with only the loopback network, and with mounts of its own.
isolated=(unshare --net --mount sh -c 'ip link set lo up && exec "$@"' sh)

export SOAK_MINUTES=${SOAK_MINUTES:-90}
soak_servers() { # STAGE TEST...
  cargo build --release -p zab-server
  # The test has no network, so Go must have Porcupine's source already.
  go -C e2e/porcupine mod download
  SOAK_SEED=$(draw_seed "$1") expect_tests env ZAB_SERVER="$target/release/zab-server" ZAB_CLI="$("$lab" binaries)/zab" \
    "${isolated[@]}" "$(test_binary soak)" "${@:2}" --nocapture
}

# The tests cannot download the packages of the compatible images in the lab's network.
download_debian_base() {
  local base=(e2e/release/debian-base "$(dpkg --print-architecture)")
  CARGO_NET_OFFLINE=true "${base[@]}" 2> /dev/null || "${base[@]}"
}

# Nor can they download the tools of a release.
download_for_packages() {
  e2e/tool syft --version
  e2e/tool cosign version > /dev/null
  e2e/release/old-glibc "$(dpkg --print-architecture)" > /dev/null
  e2e/release/verify-lookup
  download_debian_base
}

# The dependencies take minutes to compile even without optimization. With equal flags, vet and build share that work.
go_for_integrations() { # COMMAND ARGUMENT...
  CGO_ENABLED=0 GOGC=400 go -C e2e/integrations "$1" -buildvcs=false -trimpath -gcflags='all=-N -l -dwarf=false' "${@:2}" ./...
}

nextest() { e2e/tool cargo-nextest nextest run --workspace "$@"; }

# The test targets that have `test = false`. Cargo selects them only by name, and ignores the names if --tests or
# --all-targets is given too.
read -ra named_tests <<< "$(grep -h -A2 '^\[\[test\]\]' e2e/Cargo.toml server/Cargo.toml | sed -n 's/^name = "\(.*\)"/\1/p' | tr '\n' ' ')"

stage_tools() { # install the Debian packages that the tests need
  local missing name
  read -ra missing <<< "$(missing_packages)"
  ((${#missing[@]} > 0)) || return 0
  DEBIAN_FRONTEND=noninteractive apt-get update -qq
  # RUNLEVEL=1 and SYSTEMD_OFFLINE=1 keep the packages from starting their services.
  DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 SYSTEMD_OFFLINE=1 \
    apt-get install -qq -y --no-install-recommends "${missing[@]}"
  # The tests start their own servers, so the services of these packages must not start at the next boot either.
  for name in krb5-kdc krb5-admin-server clickhouse-server; do
    if [[ " ${missing[*]} " = *" $name "* ]]; then update-rc.d "$name" disable; fi
  done
}
stage_format() { # rustfmt
  local file files=()
  if [[ ${only_affected:-} = yes ]]; then
    while read -r file; do files+=("$file"); done < <(changed_files format '*.rs' rustfmt.toml)
  fi
  # All files take seconds, so `make check` takes the changed ones, unless one was deleted or the settings changed.
  if ((${#files[@]} > 0)) && [[ ${files[*]} != *rustfmt.toml* ]] && ls "${files[@]}" > /dev/null 2>&1; then
    rustfmt --check --edition 2024 "${files[@]}"
  else
    cargo fmt --all --check
  fi
}
stage_scripts() { # lint the shell, Python, JavaScript and Go code and the GitHub workflow
  { git grep --untracked -lE '^#!/(usr/bin/env |bin/)(ba)?sh$' -- ':!*.*'; git ls-files '*.sh'; } | sort -u |
    xargs e2e/tool shellcheck --external-sources .ci/run
  e2e/tool actionlint -shellcheck 'e2e/tool shellcheck'
  e2e/tool ruff check --no-cache .
  e2e/tool mypy --strict --cache-dir "$target/mypy" e2e/monitoring
  e2e/tool biome lint --error-on-warnings
  e2e/tool tsc
  go -C e2e/lab/tools vet ./...
  go -C e2e/lab/policies vet ./...
  go -C e2e/porcupine vet ./...
  go -C e2e/clients/sessions/go vet ./...
  go vet e2e/clients/resolvers/lookup.go
}
stage_integrations_vet() { # go vet for the programs of the stage integrations, whose first run is too slow for `make check`
  go_for_integrations vet
}
stage_lints() { # clippy, with warnings as errors
  # Cargo locks its directory, so clippy needs one of its own to run beside the compiler.
  export CARGO_TARGET_DIR=$target/lints
  # With this variable, the build script of libFuzzer compiles no C++.
  export CUSTOM_LIBFUZZER_PATH=$target/libfuzzer.a
  [[ -e $CUSTOM_LIBFUZZER_PATH ]] || { mkdir -p "$target" && touch "$CUSTOM_LIBFUZZER_PATH"; }
  cargo clippy --workspace --all-targets --features zab-fuzz/libfuzzer -- -D warnings
  # These tests compile only for Linux.
  has Linux || return 0
  cargo clippy --workspace "${named_tests[@]/#/--test=}" --features zab-fuzz/libfuzzer -- -D warnings
}
stage_macos() { # the Rust code and its unit tests pass `cargo check` for macOS
  rustup target add aarch64-apple-darwin
  # A check links nothing, so the C code of the dependencies is skipped. It would need Apple's SDK.
  CC_aarch64_apple_darwin=true CXX_aarch64_apple_darwin=true AR_aarch64_apple_darwin=true SDKROOT=/ CARGO_INCREMENTAL=0 cargo check \
    --locked --workspace --all-targets --keep-going --target aarch64-apple-darwin --target-dir "$target/macos"
}
stage_dependencies() { # the licenses and sources of the Rust dependencies; the advisories need a download, so a workflow checks them
  e2e/tool cargo-deny --locked check bans licenses sources
}
stage_components() { # compile the lab's volume provisioner
  "$lab" provisioner
}
stage_binaries() { # compile what the lab and the short end-to-end tests need
  compile_named_tests cluster interop
}
stage_build() { # compile all tests, so that no later stage competes with the compiler
  cargo test --workspace --no-run
  [[ ${plan:-} = plan_test ]] || compile_named_tests "${named_tests[@]}"
}
stage_optimized() { # compile the optimized server for the tests that put load on it
  "$lab" binaries
}
stage_units() { # unit, property and golden tests of all crates, a short simulator run, and the repository rules
  local filter output=$target/units.log
  if [[ ${only_affected:-} = yes ]]; then
    filter=$(affected_tests)
    nextest --filterset "$filter"
  # Only `cargo test` says why a test is skipped. It is also quicker than compiling cargo-nextest.
  elif has Linux && e2e/tool --prebuilt cargo-nextest --version > /dev/null; then
    nextest
  else
    cargo test --workspace --tests --no-fail-fast | tee "$output"
    echo "These tests were skipped:"
    sed -n 's/^test .* \.\.\. ignored, //p' "$output" | sort | uniq -c
  fi
}
stage_namespaces() { # the tests of the server that need their own DNS, mounts, addresses or ports
  expect_tests test_all_crates --lib --test server --no-fail-fast -- --ignored --test-threads=4 \
    --skip s3:: --skip ::record_ --skip ::first_release_starts_ --skip start::shards:: --skip _within_large_bounds \
    --skip security::scopes:: --skip security::revoked_sessions::
}
stage_isolation() { # every request of a scoped user, the sessions of revoked clients, and a namespace whose writes hang
  passes=2 expect_tests cargo test --workspace --test server -- --ignored security::scopes:: security::revoked_sessions::
  passes=1 expect_tests cargo test --workspace --test controller -- --ignored tenant_isolation::
}
stage_examples() { # the examples in documentation comments
  expect_tests test_all_crates --doc
}
stage_simulator() { # 1000 simulated ensembles, the injected bugs, and the table of sick disks
  SIM_SEEDS=1000 expect_tests cargo test --workspace --test sim -- seeds:: injected_bugs:: sick_disks:: --include-ignored
}
stage_simulator_long() { # 1000 simulated ensembles with new seeds
  SIM_FROM=$(draw_seed simulator_long) SIM_SEEDS=1000 \
    expect_tests cargo test --workspace --test sim -- seeds::
}
stage_exhaustive_long() { # the exhaustive check of the consensus core with its large bounds, in 12 GB of memory
  # The compiler must not run under the limit.
  cargo test --workspace --lib --no-run
  ulimit -v $((12 * 1024 * 1024))
  passes=1 expect_tests test_all_crates --lib -- --ignored --nocapture _within_large_bounds
}
stage_histories() { # 100 random operation sequences for each property of the planner, and the tables of growth, in a model of Kubernetes
  PROPTEST_CASES=100 expect_tests cargo test --workspace --test planner -- --include-ignored properties:: sizes::table_
}
stage_histories_long() { # 2,000 sequences with new seeds for each property of the planner
  PROPTEST_RNG_SEED=$(draw_seed histories_long) PROPTEST_CASES=2000 \
    expect_tests cargo test --workspace --test planner -- properties::
}
stage_restores() { # 18 generated subtrees behave after a restore as if they had no accident
  passes=1 expect_tests cargo test --workspace --test cli -- --ignored restore::exactness::
}
stage_restores_long() { # the same for 300 subtrees with new seeds
  SEED=$(draw_seed restores_long) HISTORIES=50 stage_restores
}
stage_docs() { # build the manual
  e2e/tool mdbook build
}
stage_chart() { # lint and render the Helm chart, upgrade it from the previous release, and test its alert rules
  local values
  PATH=$("$lab" components):$PATH
  for values in charts/zab-operator/{values,ci/*-values}.yaml; do
    helm lint --strict charts/zab-operator --values "$values"
    helm template zab-operator charts/zab-operator --values "$values" > /dev/null
  done
  helm template zab-operator charts/zab-operator --values docs/examples/production-values.yaml \
    --api-versions monitoring.coreos.com/v1 | grep 'kind: PrometheusRule' > /dev/null
  helm lint --strict charts/zab-ensemble --values charts/zab-ensemble/ci/users-values.yaml
  e2e/check-chart-upgrades
  e2e/check-ensemble-chart
  e2e/check-sidecar
  e2e/check-install
  e2e/monitoring/check.py
}
stage_interop_short() { # a mixed ensemble with Apache ZooKeeper, its data files, its Java client and kazoo
  local tests=(
    apache::java_ensemble::one_java_and_two_zab_servers_form_an_ensemble
    moving::data_directories::directory_created_by_java_works_with_both_servers
    apache::protocol_conformance::responses_match_apache_zookeeper
    security::client_tls::java_client_gets_the_same_x509_id_from_both_servers
    clients::kazoo::smoke_test_passes_on_an_ensemble_that_loses_its_leader
  )
  passes=${#tests[@]} run_test interop --test-threads=2 --exact "${tests[@]}"
}
stage_interop() { # zab-server with Apache ZooKeeper, kazoo, ClickHouse and promtool
  # These tests preload a library, which the statically linked optimized server would ignore.
  run_test interop --test-threads=2 stalled_disk::
  use_optimized_server
  run_test interop --test-threads=2 --skip abuse:: --skip curator:: --skip stalled_disk:: --skip leases:: \
    --skip disks:: --skip fuzzy_snapshots:: --skip busy_zookeeper::
  run_test properties
}
stage_fuzzy_snapshots() { # snapshots that four releases of Apache ZooKeeper write while the tree changes; FUZZY_CASES sets their number
  run_test interop --test-threads=1 --nocapture fuzzy_snapshots::
}
stage_busy_zookeeper() { # servers join and replace four releases of Apache ZooKeeper under load
  use_optimized_server
  run_test interop --test-threads=1 busy_zookeeper::
}
stage_previous_zookeeper() { # mixed ensembles and migrations with the previous series of Apache ZooKeeper
  use_optimized_server
  APACHE_RELEASE=previous run_test interop --test-threads=2 java_ensemble:: migration::
}
stage_disks() { # copied, emptied and restored data directories, and the commands in the servers' messages
  "$lab" release "$previous_release"
  export ZAB_RELEASES=$cache/releases
  use_optimized_server
  run_test interop --test-threads=2 disks::
}
stage_disks_long() { # all pairs of nine disks, in three start orders, with a dataLogDir and with an observer
  use_optimized_server
  run_test interop --ignored --test-threads=1 disks:: --nocapture
}
stage_sick_disks() { # fast, slow and hung disks with a broken link, a restart or an election, beside Apache ZooKeeper
  # The test preloads a library, which the statically linked optimized server would ignore.
  run_test interop --ignored sick_disk:: --nocapture
}
stage_s3() { # backups and restores with a real S3 server, without Kubernetes
  e2e/tool weed version
  nextest --run-ignored only s3::
  run_test interop --ignored s3::
}
stage_azure() { # backups and restores with Azurite, the emulator of Azure Blob Storage
  e2e/tool azurite-blob --version
  expect_tests cargo test --workspace --test backup --test cli -- --ignored azure::
}
stage_curator() { # Curator's own reconfiguration tests against zab-server, and restarts behind the proxy
  passes=3 expect_tests cargo test --workspace --test cli -- --ignored proxy::
  use_optimized_server
  run_test interop curator:: --nocapture
}
stage_abuse() { # the short abuse scenarios, leases on full links, a changing memory limit, and the memory of 15 shards
  use_optimized_server
  run_test interop leases:: --test-threads=1 --nocapture
  run_test interop abuse:: --nocapture
  run_test interop limits::changed_limit:: --ignored
  expect_tests cargo test --workspace --test server -- start::shards:: --ignored --test-threads=1 --nocapture
}
stage_abuse_long() { # the other abuse scenarios
  # The bound on a client's wait is for the server that users run.
  cargo build --release -p zab-server
  binaries=$target/release
  run_test interop abuse:: --ignored --nocapture
}
stage_bench() { # a smoke test of the load generator; `make bench` measures
  use_optimized_server
  cargo test --workspace --test stub --no-run
  "$target/debug/zab-bench" smoke --server "$binaries/zab-server"
}
stage_demo() { # the demo with local servers, and the probe of the host
  run_test demo
}
stage_demo_long() { # a first `make demo`, the lab's download, and the demo on a named cluster; it removes a running lab
  local status=0
  run_test demo --ignored local:: download::
  # The lab's network cannot download crates.
  make demo-local
  "$lab" down
  "$lab" up --images
  ZAB_IMAGE_TARGET=$target test_in_lab demo cluster:: --ignored --test-threads=1 --nocapture || status=$?
  "$lab" down
  return "$status"
}
stage_lab() { # start the lab's Kubernetes and import the product's images
  # `make test` needs only five volumes, so it does not compile the provisioner.
  if [[ ${plan:-} = plan_test ]]; then "$lab" up --fixed-volumes; else "$lab" up --images; fi
}
stage_main_job() { # install with Helm, scale, lose a zone and restart, under a writing client
  test_in_lab cluster main_job:: --nocapture
}
stage_operator() { # scaling, recovery, maintenance and observers, each with its own operator process
  use_optimized_images
  test_in_lab operator --test-threads=7 --skip backup:: --skip moving_in::
}
stage_backup() { # restore a deleted subtree from S3, and move in from Apache ZooKeeper
  test_backups_in_lab --test-threads=2
}
stage_backup_long() { # schedules, a deleted namespace, faults during backups, a standby of another ensemble, and the recipes of moving in
  run_test operator jars_of_3_4_are_downloaded --ignored
  test_backups_in_lab --ignored --test-threads=2 --skip whole_lab::
  # This test powers off a zone, so it runs alone.
  test_in_lab operator backup::whole_lab:: --ignored --nocapture
}
stage_cluster() { # rolling restart, zone loss, a bad image and a DNS outage, with the operator installed by Helm
  test_in_lab cluster --test-threads=1 --nocapture --skip main_job::
}
stage_installation() { # the packages and the Kubernetes quick start, the chart's values, and several Helm releases
  download_for_packages
  ZAB_IMAGE_PROFILE=lab ZAB_IMAGE_TARGET=$target test_in_lab installation --test-threads=1 --nocapture --skip swap::
}
stage_swap() { # the compatible images replace Apache ZooKeeper in the shapes of three charts, and are swapped back
  use_optimized_server
  download_debian_base
  run_test operator moving_in::zookeeper_jars_are_downloaded
  test_in_lab installation swap:: --test-threads=3 --nocapture
}
stage_stories() { # the stages main_job, operator, cluster and installation
  e2e/check main_job operator cluster installation
}
stage_fleet() { # one operator with many ensembles, on a separate API server; FLEET sets their numbers
  test_in_lab fleet --nocapture
}
stage_interop_long() { # the long interoperability tests: all network faults, large reconfigurations
  use_optimized_server
  run_test interop --ignored --test-threads=1 --skip curator:: --skip differential:: --skip kazoo:: \
    --skip s3:: --skip abuse:: --skip linearizability:: --skip disks:: --skip proxy:: --skip sick_disk::
}
stage_differential() { # a million random requests against Apache ZooKeeper and zab-server, and shorter runs on ensembles
  use_optimized_server
  DIFFERENTIAL_FROM=$(draw_seed differential) run_test interop differential:: --ignored --test-threads=1 --nocapture
}
stage_fuzz() { # fuzz the parsers, with up to ten million inputs each
  server/fuzz/run
}
stage_kazoo() { # kazoo's own test suite against zab-server
  use_optimized_server
  run_test interop kazoo:: --ignored --nocapture
}
stage_recipes() { # Curator's own recipes tests against zab-server; CURATOR_CLASSES selects classes
  use_optimized_server
  run_test interop curator::recipes:: --ignored --nocapture
}
stage_apache() { # Apache ZooKeeper's own tests against zab-server; APACHE_CLASSES selects classes
  use_optimized_server
  with_binaries e2e/apache/run
}
stage_elections() { # 100 elections under Curator and kazoo, and Porcupine's check of a history under faults
  "$lab" release "$previous_release"
  export ZAB_RELEASES=$cache/releases
  use_optimized_server
  passes=7 run_test interop curator::elections:: linearizability:: --ignored --test-threads=1 --nocapture
}
stage_applications() { # Kafka, Solr, Flink, Curator and ClickHouse in a rolling restart, after a killed leader, after a restore and as tenants; APPLICATION selects one
  use_optimized_server
  run_test applications --test-threads=1 --nocapture "${APPLICATION:-}"
  [[ -n ${APPLICATION:-} ]] || run_test interop proxy:: --ignored --nocapture
}
stage_soak_servers() { # five servers and an archiver under faults, for SOAK_MINUTES; no resource may grow
  soak_servers soak_servers servers::servers_ trend::
}
stage_soak_leak() { # the soak test of the servers finds an injected leak
  soak_servers soak_leak servers::injected_leak
}
stage_soak_operator() { # one operator creates, edits and deletes ensembles for SOAK_MINUTES; no resource may grow
  use_optimized_images
  SOAK_SEED=$(draw_seed soak_operator) test_in_lab soak operator:: --nocapture
}
stage_faults() { # the long operator tests, with faults between the operator and the API server
  "$lab" policies build
  use_optimized_images
  run_test operator moving_in::zookeeper_jars_are_downloaded
  # With two tests per CPU, requests to the API server time out.
  test_in_lab operator --ignored --test-threads="$(nproc)" --skip backup:: --skip moving_in:: --skip sites:: --skip whole_lab:: \
    --skip integrations::
  test_in_lab operator --ignored --test-threads=1 --nocapture whole_lab:: --skip backup::
}
stage_sites() { # outside addresses, and an ensemble in two Kubernetes clusters; it removes a running lab
  local status=0
  run_test operator sites::curator_jars_are_downloaded --ignored
  "$lab" down
  ZAB_LAB_CLUSTERS=2 "$lab" up
  use_optimized_images
  test_in_lab operator sites:: --ignored --test-threads=1 --nocapture || status=$?
  "$lab" down
  return "$status"
}
stage_zone_loss() { # sessions of Java and kazoo survive a lost zone, with default timers; it removes a running lab
  test_clients zone_loss::
}
stage_ordinary_day() { # five client libraries keep their sessions in ordinary events; EVENTS selects some; it removes a running lab
  test_clients ordinary_day::sessions_
}
stage_secured_day() { # the same clients behind the sidecar, with TLS and required authentication; it removes a running lab
  test_clients ordinary_day::secured_
}
stage_tenants() { # kazoo and Curator use an ensemble from other namespaces; it removes a running lab
  "$lab" policies build
  test_clients tenants::
}
stage_node_replacement() { # the same clients, while every node is replaced by an empty one; it removes a running lab
  test_clients node_replacement::
}
stage_integrations() { # Argo CD runs the health check, cert-manager issues certificates, and Flux applies and waits
  local module file
  e2e/gitops/check-health
  ZAB_INTEGRATIONS=$(realpath "$target")/integrations
  export ZAB_INTEGRATIONS
  go_for_integrations build -ldflags '-s -w' -o "$ZAB_INTEGRATIONS/"
  module=$(go -C e2e/integrations list -m -f '{{.Dir}}' github.com/cert-manager/cert-manager)
  for file in "$module"/deploy/crds/cert-manager.io_*.yaml; do echo --- && cat "$file"; done > "$ZAB_INTEGRATIONS/cert-manager-crds.yaml"
  use_optimized_images
  passes=2 test_in_lab operator integrations:: --ignored --test-threads=2 --nocapture
}
stage_resolvers() { # glibc, musl, Go and Java look up the host names, with each ndots and each kind of search domain
  e2e/clients/resolvers/check
}
stage_helm4() { # Helm 4 installs the charts and adopts the CRDs
  local helm
  helm=$(e2e/tool --prebuilt helm4 env HELM_BIN)
  PATH=${helm%/*}:$("$lab" components):$PATH e2e/check-ensemble-chart
  # shellcheck disable=SC2016 # The inner shell has the lab's PATH, which starts with Helm 3.
  expect_tests "$lab" exec -- sh -c 'PATH=$0:$PATH exec "$@"' "${helm%/*}" \
    "$(test_binary installation)" releases:: values:: --test-threads=1 --nocapture
}
stage_release_images() { # the Kubernetes quick start and the Dockerfiles, with the release profile
  download_for_packages
  ZAB_IMAGE_PROFILE=release ZAB_IMAGE_TARGET=$target \
    test_in_lab installation quick_start:: --include-ignored --test-threads=1 --nocapture
}
stage_vm() { # the packages under systemd and Docker, in a QEMU guest
  make dist PROFILE=lab ARCHITECTURES=amd64 DIST="$target/vm-dist"
  e2e/vm/run "$target/vm-dist"
}
stage_oldest_kubernetes() { # the stage installation on the oldest supported Kubernetes; it removes a running lab
  "$lab" down
  # This run of e2e/check starts the lab, so it also removes it.
  ZAB_LAB_KUBERNETES=oldest e2e/check lab installation
}
stage_upgrade() { # upgrade from the previous release and roll back, as local processes and on the lab
  "$lab" release "$previous_release"
  export ZAB_RELEASES=$cache/releases
  run_test server_upgrade
  test_in_lab upgrade --test-threads=1 --nocapture
}
stage_fixtures() { # record the Kubernetes objects that the release in RELEASE writes
  "$lab" release "${RELEASE:?expected RELEASE=commit}"
  ZAB_RELEASES=$cache/releases test_in_lab upgrade --ignored --nocapture
}
stage_server_fixtures() { # record the interfaces and data directories of the server release in RELEASE
  "$lab" release "${RELEASE:?expected RELEASE=commit}"
  server/testdata/releases/record "$RELEASE" "$cache/releases/$RELEASE/zab-server"
}

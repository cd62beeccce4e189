# The cluster as a whole: up, down, status.

# Prints the lab's state: `none`, `up` (even with injected faults) or `broken` (partly created, or left by a crash).
lab_condition() {
  local machine
  [[ -e $state_dir ]] || { printf none && return; }
  [[ -f $state_dir/ready && $(cat "$state_dir/boot-id" 2> /dev/null) == "$(cat /proc/sys/kernel/random/boot_id)" ]] ||
    { printf broken && return; }
  for machine in "${machines[@]}"; do
    is_running "$machine" || [[ -f $faults_dir/power-off.$machine ]] || { printf broken && return; }
  done
  printf up
}

# Only one command at a time may create or remove the lab. The lock is on the parent directory, so that no
# lock file is left behind.
lock_lab() {
  exec {lab_lock}< "$(dirname "$state_dir")"
  flock --wait 300 "$lab_lock" || fail "another 'lab' command has held the lock on $state_dir for 5 minutes"
}

check_folders() {
  local name
  for name in ZAB_LAB_STATE=$state_dir ZAB_LAB_CACHE=$cache_dir; do
    case ${name#*=}/ in
      /run/* | /var/run/* | /var/log/* | /proc/* | /sys/*)
        fail "${name%%=*} is ${name#*=}; expected a directory on a disk: a machine has its own /run, /var/log, /proc and /sys"
        ;;
      /*) ;;
      *) fail "${name%%=*} is ${name#*=}; expected an absolute path" ;;
    esac
  done
}

running_kubernetes() { "$bin_dir/kubelet" --version | cut -d' ' -f2; }

up() {
  check_folders
  [[ ${ZAB_LAB_NODE_TIMERS:-short} =~ ^(short|default)$ ]] ||
    fail "ZAB_LAB_NODE_TIMERS is '$ZAB_LAB_NODE_TIMERS'; expected short or default"
  require_host
  lock_lab
  case $(lab_condition) in
    up)
      [[ -z $chosen_kubernetes || $(running_kubernetes). == "v$chosen_kubernetes"[.+-]* ]] ||
        fail "the lab is up with Kubernetes $(running_kubernetes), not $chosen_kubernetes; remove it first with: make lab-down"
      provide_volumes
      say "The lab is already up."
      status
      say_next
      return
      ;;
    broken)
      step "removing the remains of a broken lab"
      remove_lab
      ;;
  esac
  install_packages
  build_all
  [[ $has_fixed_volumes == yes ]] || build_provisioner
  trap 'warn "the lab did not come up. Its logs are below $state_dir (log, machines/*/log); remove it with: make lab-down"' EXIT
  make_state_folder
  run_logged "$log_dir/certificates.log" "creating the certificates" make_certificates
  step "certificates created"
  run_logged "$log_dir/network.log" "creating the network" make_network
  step "isolated network created: ${zones[*]}, $control_plane"
  start_cluster
  provide_volumes
  trap - EXIT
  : > "$state_dir/ready"
  say_next
}

make_state_folder() {
  mkdir -p "$state_dir"
  chmod 700 "$state_dir"
  cat /proc/sys/kernel/random/boot_id > "$state_dir/boot-id"
  mkdir -p "$log_dir" "$faults_dir" "$state_dir/machines"
  [[ ${ZAB_LAB_NODE_TIMERS:-short} != default ]] || : > "$default_node_timers"
  ln -s "$(cluster_components_dir)" "$bin_dir"
  ln -s "$(tools_dir)" "$state_dir/tools"
  ln -s "$(base_images_dir)" "$state_dir/base-images"
  # The kubelet hard-codes this path. It is the only one outside the state directory and the cache.
  if [[ ! -d /var/lib/kubelet ]]; then
    mkdir /var/lib/kubelet
    : > "$state_dir/made-var-lib-kubelet"
  fi
}

start_cluster() {
  local machine pids=()
  for machine in "${machines[@]}"; do
    start_machine "$machine" &
    pids+=($!)
  done
  for machine in "${pids[@]}"; do wait "$machine"; done
  step "machines started"
  if [[ -f $separate_kubeconfig ]]; then
    kubeconfig=$separate_kubeconfig complete_cluster 1
    complete_cluster $((${#zones[@]} - 1))
  else
    complete_cluster "${#zones[@]}"
  fi
}

complete_cluster() { # NODES
  local log=$log_dir/addons.log
  wait_until 60 "the API server" kubectl get --raw /readyz ||
    fail "see $(machine_dir "$control_plane")/log/kube-apiserver.log and etcd.log beside it"
  step "API server ready: Kubernetes $(running_kubernetes)"
  wait_until 30 "the API server to accept the add-ons" apply_addons || fail "$(tail -n 1 "$log") (see $log)"
  wait_until 60 "$1 nodes to register" nodes_registered "$1" || fail "$(node_logs)"
  kubectl wait --for=condition=Ready node --all --timeout="$((90 * patience))s" > "$log_dir/nodes.log" 2>&1 || fail "not all nodes became Ready: $(node_logs)"
  step "nodes Ready"
  kubectl -n kube-system rollout status daemonset/coredns --timeout="$((90 * patience))s" > "$log_dir/dns.log" 2>&1 ||
    fail "the cluster's DNS did not become ready: $(node_logs); see also $log_dir/dns.log"
  step "DNS ready"
}
apply_addons() {
  local edits=(-e '1i ---')
  # As in a real cluster, CoreDNS then has a cache, and a CPU request so that busy pods do not starve it.
  [[ ! -f $default_node_timers ]] || edits+=(
    -e 's/ttl 2$/ttl 30/' -e 's/^\( *\)loadbalance$/&\n\1cache 30/'
    -e 's/^\( *\)image: .*coredns.*/&\n\1resources: {requests: {cpu: 100m}}/'
  )
  sed --separate "${edits[@]}" "$lab_dir"/manifests/*.yaml | kubectl apply -f - > "$log_dir/addons.log" 2>&1
}
nodes_registered() { [[ $(kubectl get nodes --output name | wc -l) == "$1" ]]; }
node_logs() { printf 'see %s/machines/zone-*/log: init.log, kubelet.log, containerd.log' "$state_dir"; }

say_next() {
  [[ $is_demo == no ]] || return 0
  say ""
  say "The lab is up. Next: 'make lab-shell' opens a shell with kubectl and helm configured (try: kubectl get nodes);"
  say "'e2e/lab/lab help' lists what else it can do; 'make lab-down' removes it."
}

down() {
  check_folders
  require_root down
  lock_lab
  if [[ ! -e $state_dir ]]; then
    say "There is no lab to remove."
    return
  fi
  remove_lab
  say_what_stays
}

say_what_stays() {
  local target=${CARGO_TARGET_DIR:-$repository_dir/target}
  say "These stay on the host:"
  say "  - downloaded and compiled programs, in $cache_dir, $target and the caches of Go, Cargo and micromamba;"
  [[ ! -s $installed_packages ]] ||
    say "  - the Debian packages that the lab installed, and their services: $(sort -u "$installed_packages" | xargs);"
  say "  - the kernel modules that the lab loaded, until the next boot."
}

remove_lab() {
  local machine pids=() failed=0
  stop_packet_delays "${zones[@]}"
  for machine in "${machines[@]}"; do
    [[ -d $(machine_dir "$machine") ]] || continue
    stop_machine "$machine" &
    pids+=($!)
  done
  for machine in "${pids[@]}"; do wait "$machine" || failed=1; done
  remove_network || failed=1
  restore_root_cgroup
  [[ ! -f $state_dir/made-var-lib-kubelet ]] || rmdir /var/lib/kubelet 2> /dev/null || true
  ((failed == 0)) || fail "not everything could be removed; $state_dir is kept so that 'lab down' can be run again"
  rm -rf "$state_dir"
  step "the lab is removed"
}

status() {
  local machine pid
  require_root status
  case $(lab_condition) in
    none)
      say "There is no lab. Bring one up with: make lab-up"
      return
      ;;
    broken) say "The lab is broken (partly created, or left by a crash). 'make lab-up' creates a new one, 'make lab-down' removes it." ;;
    up) say "The lab is up. State: $state_dir" ;;
  esac
  for machine in "${machines[@]}"; do
    if pid=$(first_process_of "$machine"); then
      printf '  %-14s on   %s (pid %s, logs in %s/log)\n' "$machine" "${address[$machine]}" "$pid" "$(machine_dir "$machine")"
    else
      printf '  %-14s off\n' "$machine"
    fi
  done
  list_faults
  if is_running "$control_plane" && [[ -x $bin_dir/kubectl && -f $kubeconfig ]]; then
    kubectl get nodes --label-columns topology.kubernetes.io/zone --request-timeout=3s 2>&1 | sed 's/^/  /' || true
  fi
}

# The environment of `lab shell` and `lab exec`: the control plane's network, and kubectl and helm configured for the cluster.
cluster_environment() {
  [[ $(lab_condition) == up ]] || fail "the lab is not up (see 'lab status'); bring it up with: make lab-up"
  export KUBECONFIG=$kubeconfig PATH=$bin_dir:$lab_dir:$PATH ZAB_LAB_PATH=$bin_dir:$lab_dir
}

open_shell() {
  require_root shell
  cluster_environment
  say "This shell is in the lab's network: kubectl and helm are configured, and pod IPs are reachable."
  say "'lab help' lists the faults that you can inject; 'exit' leaves."
  exec nsenter --net="$state_dir/net/$control_plane" -- \
    bash --rcfile "$lab_dir/lib/shell.bashrc"
}

run_in_cluster() { # COMMAND...
  require_root exec
  cluster_environment
  exec nsenter --net="$state_dir/net/$control_plane" -- "$@"
}

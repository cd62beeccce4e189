# shellcheck shell=bash
# Tests of the server's archive under systemd.

conf=/etc/zookeeper/conf data=/var/lib/zab

property() { systemctl show --value --property="$1" zab-server; } # NAME
has() { [[ $(property "$1") = "$2" ]]; }                          # PROPERTY VALUE
is_serving() { prints '^Mode: ' zab-server --status "$conf/zoo.cfg"; }
client() { zab --server localhost:2181 "$@"; }
errors() { journalctl --unit zab-server --priority err --invocation 0 --output cat --identifier zab-server; }

# Follows the manual for host1.
install_unit() {
  mkdir -p "$conf"
  block_under running.md 'Set up an ensemble' properties > "$conf/zoo.cfg"
  block_under running.md 'Set up an ensemble' sh | bash -e
  cp /usr/local/share/doc/zab-server/zab-server.service /etc/systemd/system
}

install_standalone() {
  install_unit
  printf '%s\n' "dataDir=$data" clientPort=2181 > "$conf/zoo.cfg"
}

start_and_write() {
  systemctl start zab-server
  wait_until is_serving
  client create /kept value
}

expect_data() {
  wait_until is_serving
  [[ $(client get /kept) = value ]]
}

# The unit must fail at its first start, and the journal must have the reason as an error.
expect_failed_start() { # PATTERN
  if systemctl start zab-server; then fail "the unit has started"; fi
  wait_until has ActiveState failed
  has NRestarts 0
  prints "$1" errors
}

# systemd forgets a unit that has stopped, so the next test needs no slow daemon-reload.
remove_units() {
  {
    systemctl stop zab-server host{2,3}
    systemctl reset-failed
    ip -all netns delete
    ip link delete peers
  } 2> /dev/null
  sed -i '/ host[123]$/d' /etc/hosts
  rm -rf "$conf" "$data"* /var/log/zookeeper /etc/systemd/system/zab-server.service
}

# Starts another server of the manual's ensemble, with a network and a data directory of its own.
start_peer() { # ID
  ip netns add "host$1"
  ip link add "peer$1" master peers up type veth peer eth0 netns "host$1"
  ip -n "host$1" address add "10.0.0.$1/24" dev eth0
  for link in lo eth0; do ip -n "host$1" link set "$link" up; done
  cp -a "$data" "$data$1"
  echo "$1" > "$data$1/myid"
  systemd-run --unit "host$1" --uid zookeeper --property "NetworkNamespacePath=/run/netns/host$1" \
    --property "BindPaths=$data$1:$data" zab-server "$conf/zoo.cfg"
}

test_manual_leads_to_an_ensemble() {
  ip link add peers up type bridge
  ip address add 10.0.0.1/24 dev peers
  for id in 1 2 3; do echo "10.0.0.$id host$id"; done >> /etc/hosts
  install_unit
  runuser -u zookeeper -- zab-server --check "$conf/zoo.cfg"
  start_peer 2
  start_peer 3
  start_and_write
  [[ $(zab --server host3:2181 get /kept) = value ]]
  systemctl stop zab-server
  has Result success
}

test_damaged_data_fails_the_unit() {
  install_standalone
  start_and_write
  systemctl stop zab-server
  for file in "$data"/version-2/{log,snapshot}.*; do [[ ! -e $file ]] || printf damage 1<> "$file"; done
  expect_failed_start "$data/version-2"
}

test_missing_data_directory_fails_the_unit() {
  install_standalone
  rm -r "$data"
  expect_failed_start "$data"
}

test_sighup_and_a_crash_leave_the_unit_serving() {
  install_standalone
  start_and_write
  systemctl kill --signal HUP zab-server
  expect_data
  has NRestarts 0
  systemctl kill --signal KILL zab-server
  wait_until has NRestarts 1
  expect_data
}

test_start_as_root_fails_the_unit_with_the_repair() {
  install_standalone
  zab-server "$conf/zoo.cfg" &
  wait_until is_serving
  client create /kept value
  kill $! && wait $!
  expect_failed_start chown
  errors | grep -o "chown -R [^ ]* $data" | head -n 1 | bash -ex
  systemctl start zab-server
  expect_data
  client set /kept value
}

# The unit that many guides to Apache ZooKeeper have.
install_forking_unit() { # LINE...
  install_standalone
  install -d --owner=zookeeper /var/log/zookeeper
  printf '%s\n' '[Service]' Type=forking User=zookeeper Restart=on-failure "$@" \
    "Environment=ZOOCFGDIR=$conf ZOO_LOG_DIR=/var/log/zookeeper" 'ExecStart=/usr/local/bin/zkServer.sh start' \
    'ExecStop=/usr/local/bin/zkServer.sh stop' 'ExecReload=/usr/local/bin/zkServer.sh restart' \
    > /etc/systemd/system/zab-server.service
}

server_pid() { cat "$data/zookeeper_server.pid"; }
is_replaced() { has ActiveState active && [[ $(server_pid) != "$1" ]]; } # PID

expect_reload_crash_and_stop() {
  local pid size
  start_and_write
  for size in 2000001 2000002; do
    pid=$(server_pid)
    echo "JVMFLAGS=\$JVMFLAGS' -Djute.maxbuffer=$size'" > "$conf/java.env"
    systemctl reload zab-server
    is_replaced "$pid"
    expect_data
    grep -zx "JVMFLAGS= -Djute.maxbuffer=$size" "/proc/$(server_pid)/environ"
  done
  has NRestarts 0
  pid=$(server_pid)
  kill -KILL "$pid"
  wait_until is_replaced "$pid"
  expect_data
  systemctl stop zab-server
  has ActiveState inactive
  has Result success
}

test_forking_unit_serves_after_a_reload() {
  install_forking_unit
  expect_reload_crash_and_stop
}

test_forking_unit_with_a_pid_file_serves_after_a_reload() {
  install_forking_unit "PIDFile=$data/zookeeper_server.pid"
  expect_reload_crash_and_stop
}

# Only the module myhostname knows the guest's own name.
test_names_are_resolved_with_myhostname() {
  grep '^hosts:.* myhostname' /etc/nsswitch.conf
  install_standalone
  if grep -w "$HOSTNAME" /etc/hosts; then fail "the name is in /etc/hosts"; fi
  echo "clientPortAddress=$HOSTNAME" >> "$conf/zoo.cfg"
  systemctl start zab-server
  wait_until is_serving
  zab --server "$HOSTNAME:2181" create /kept value
}

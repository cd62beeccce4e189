#!/bin/bash
# The command of Bitnami's tag. It writes the missing files, and starts the server.
set -e

# Bitnami's image ignores other values of ZOO_DATA_DIR, so they do not name the data.
export ZAB_COMPATIBLE_IMAGE=bitnami ZOO_DATA_DIR=/bitnami/zookeeper/data ZOOCFGDIR=/opt/bitnami/zookeeper/conf
if ((EUID == 0)); then
  mkdir -p "$ZOO_DATA_DIR" ${ZOO_DATA_LOG_DIR:+"$ZOO_DATA_LOG_DIR"}
  chown zookeeper "$ZOO_DATA_DIR" ${ZOO_DATA_LOG_DIR:+"$ZOO_DATA_LOG_DIR"} "$ZOOCFGDIR"
  exec gosu zookeeper "$0" "$@"
fi
# Bitnami's image ignores a missing file. One that cannot be read stops the start.
if [[ -e $JVMFLAGS_FILE ]]; then
  JVMFLAGS=$(cat "$JVMFLAGS_FILE")
  export JVMFLAGS
fi
zab-server --prepare "$ZOOCFGDIR/zoo.cfg"

# Restricts a new ensemble to its users as soon as it has a quorum. The file stays until that is done.
pending=$ZOO_DATA_DIR/pending-root-acl
set_acls() {
  local path
  # shellcheck source=/dev/null
  [[ ! -e $ZOOCFGDIR/setup.env ]] || . "$ZOOCFGDIR/setup.env"
  for path in / /zookeeper /zookeeper/quota; do
    until zab --server-config "$ZOOCFGDIR/zoo.cfg" acl set --version 0 "$path" "$(< "$pending")"; do
      # With these codes, the ACL has been changed before, or the server keeps this client out.
      [[ $? != [45] ]] || break
      sleep 1
    done
  done
  rm "$pending"
}
if [[ -e $pending ]]; then
  # In the background, an error in this file would leave the ensemble open.
  # shellcheck source=/dev/null
  [[ ! -e $ZOOCFGDIR/setup.env ]] || (. "$ZOOCFGDIR/setup.env")
  set_acls &
fi
exec zkServer.sh start-foreground "$@"

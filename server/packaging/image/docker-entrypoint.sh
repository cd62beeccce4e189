#!/bin/bash
# The entry point of the official image's tag. It writes zoo.cfg and myid if they are missing, and runs its arguments.
set -e

if [[ $1 = zkServer.sh && $EUID = 0 ]]; then
  chown -R zookeeper "$ZOO_DATA_DIR" "$ZOO_DATA_LOG_DIR" "$ZOO_LOG_DIR"
  exec gosu zookeeper "$0" "$@"
fi
zab-server --prepare "$ZOO_CONF_DIR/zoo.cfg"
exec "$@"

#!/usr/bin/env bash
# Accepts the arguments of Apache ZooKeeper's zkCleanup.sh, so that cron jobs keep passing. zab-server deletes its old
# files itself, and only it knows which of them a learner or a backup still needs.

# Many guides run this script with `sh`, which is another shell or a bash with less syntax.
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
set +o posix

fail() { printf '%s\n' "$*" "usage: $0 [--config DIRECTORY] [LOG_DIRECTORY] [SNAPSHOT_DIRECTORY] [-n] COUNT" >&2 && exit 1; }

count=${*: -1}
[[ $# != 0 && $count =~ ^0*([3-9]|[1-9][0-9]+)$ ]] || fail "expected the number of snapshots to keep, which is at least 3"
for argument in "${@:1:$#-1}"; do
  [[ $argument = -n || $argument = --config || -d $argument ]] || fail "expected -n or a directory, found $argument"
done
echo "Nothing to do: zab-server deletes old snapshots and logs after each new snapshot."
echo "It keeps autopurge.snapRetainCount snapshots, by default 3. To keep $count, set that key in zoo.cfg."

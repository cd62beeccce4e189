#!/usr/bin/env bash
# Runs `zab shell` with the options, the error lines and the exit codes of Apache ZooKeeper's zkCli.sh.
set -euo pipefail

# The compatible image writes the login of ZOO_CLIENT_USER into this file.
# shellcheck source=/dev/null
[[ -z ${ZOOCFGDIR:-} || ! -e $ZOOCFGDIR/zkCli.env ]] || . "$ZOOCFGDIR/zkCli.env"
options=()
while [[ ${1:-} = -* ]]; do
  case $1 in
    -server) options+=(--server "${2:?expected HOST:PORT after -server}") && shift ;;
    -timeout) options+=(--session-timeout "${2:?expected milliseconds after -timeout}ms") && shift ;;
    -r) options+=(--read-only) ;;
    # `zab shell` always waits for its connection.
    -waitforconnection) ;;
    *) echo "unknown option $1; expected -server, -timeout or -r. 'zab shell --help' has more." >&2 && exit 2 ;;
  esac
  shift
done
[[ ${CLIENT_JVMFLAGS:-} != *-Dzookeeper.client.secure=true* || -n ${ZABCLI_TLS:-}${ZABCLI_TLS_CA:-} ]] ||
  { echo "CLIENT_JVMFLAGS asks for TLS, but is not read. Set ZABCLI_TLS_CA and ZABCLI_TLS_CERT." >&2 && exit 2; }
exec "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/zab" "${options[@]}" shell --zkcli "$@"

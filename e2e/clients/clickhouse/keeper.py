"""Runs the ClickHouse Keeper that chdb embeds, until the process is killed.

Usage: keeper.py DIRECTORY

When Keeper serves, it prints `serving`, the client port on loopback, and the version.
"""

import signal
import sys

import chdb


def main() -> None:
    engine = chdb.connect(f"{sys.argv[1]}?embedded_keeper=1")
    row = engine.query("SELECT port, version() FROM system.zookeeper_connection", "TSV")
    print("serving", *str(row).split(), flush=True)
    signal.pause()


main()

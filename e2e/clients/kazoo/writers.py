"""The kazoo clients of the failover benchmark. server/bench/src/parts/real_clients.rs describes the output.

Usage: writers.py CONNECT_STRING CLIENTS INTERVAL_MS
"""

import itertools
import logging
import os
import sys
import time
from threading import Thread

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionLoss


def report(line: str) -> None:
    # One system call keeps the lines of the threads apart.
    os.write(1, f"{line}\n".encode())


def write_forever(client: KazooClient, interval: float) -> None:
    session = client.client_id[0]
    client.add_listener(lambda state: report(f"{session} disconnected") if state == KazooState.SUSPENDED else None)
    path = client.create("/kazoo", sequence=True)
    while True:
        start = time.monotonic_ns()
        for failures in itertools.count():
            try:
                epoch = client.set(path, bytes(100)).mzxid >> 32
            except ConnectionLoss:
                # The client queues the next attempt until it has a connection.
                continue
            report(f"{session} {(time.monotonic_ns() - start) // 1000} {failures} {epoch}")
            break
        time.sleep(interval)


logging.disable(logging.WARNING)
for _ in range(int(sys.argv[2])):
    client = KazooClient(hosts=sys.argv[1], timeout=30)
    client.start()
    Thread(target=write_forever, args=(client, int(sys.argv[3]) / 1000)).start()

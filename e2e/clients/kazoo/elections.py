"""Increments a counter under kazoo's lock while a test causes elections.

Usage: elections.py STOP_FILE SERVER...

Each server gets one client. The script prints `ready`, and `passed` after the file has appeared.
"""

import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kazoo.client import KazooClient

stop = Path(sys.argv[1])
clients = [KazooClient(hosts=server, timeout=30) for server in sys.argv[2:]]
state_changes = []


def increment(client):
    lock, acknowledged = client.Lock("/kazoo/lock"), 0
    while not stop.exists():
        with lock:
            value, _ = client.get("/kazoo/counter")
            client.set("/kazoo/counter", b"%d" % (int(value) + 1))
        acknowledged += 1
        time.sleep(0.005)
    return acknowledged


for client in clients:
    client.start(timeout=60)
    client.add_listener(state_changes.append)
clients[0].create("/kazoo/counter", b"0", makepath=True)
print("ready", flush=True)
with ThreadPoolExecutor(len(clients)) as pool:
    acknowledged = sum(pool.map(increment, clients))
clients[0].sync("/kazoo/counter")
value, stat = clients[0].get("/kazoo/counter")
assert not state_changes, state_changes
assert int(value) == stat.version == acknowledged, (value, stat, acknowledged)
print(f"passed: {acknowledged} increments")

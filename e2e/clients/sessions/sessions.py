"""Holds sessions of kazoo. e2e/tests/kubernetes/clients/sessions.rs describes the arguments and the output."""

import logging
import os
import sys
import time
from contextlib import suppress
from pathlib import Path
from threading import Event, Thread

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, NoNodeError, SessionExpiredError

INTERVAL = int(sys.argv[1]) / 1000


def report(name: str, state: str) -> None:
    # One system call keeps the lines of the threads apart.
    os.write(1, f"session {name} {time.time_ns() // 1_000_000} {state}\n".encode())


def write(client: KazooClient, path: str) -> None:
    # kazoo ends a watch with an event when it is disconnected.
    notified = Event()
    client.get(path, watch=lambda _: notified.set())
    time.sleep(INTERVAL)
    client.set(path, b"")
    notified.wait()


def login() -> dict:
    """Returns the manual's options for the connection Secret in $BINDING, if that is set."""
    if "BINDING" not in os.environ:
        return {}
    secret = Path(os.environ["BINDING"])
    credentials = ":".join((secret / key).read_text() for key in ("username", "password"))
    return {"use_ssl": True, "check_hostname": True, "ca": str(secret / "ca.crt"), "auth_data": [("digest", credentials)]}


def hold(name: str, timeout_ms: str, hosts: str) -> None:
    client = KazooClient(hosts=hosts, timeout=int(timeout_ms) / 1000, **login())
    client.add_listener(lambda state: report(name, state))
    client.start()
    # The library replaces an expired session by itself.
    while True:
        with suppress(ConnectionLoss, NoNodeError, SessionExpiredError):
            path = client.create("/session-", ephemeral=True, sequence=True)
            while True:
                try:
                    write(client, path)
                    report(name, "WROTE")
                except ConnectionLoss:
                    report(name, "FAILED")
        report(name, "FAILED")
        time.sleep(INTERVAL)


logging.basicConfig(format="%(asctime)s %(threadName)s %(message)s", level=logging.INFO)
for argument in sys.argv[2:]:
    Thread(target=hold, args=argument.split("=")).start()
Event().wait()

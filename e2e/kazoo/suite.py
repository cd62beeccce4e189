"""Runs kazoo's published tests against three zab-servers in place of Apache ZooKeeper.

    python suite.py SERVER DIRECTORY [pytest arguments]
"""

import os
import pathlib
import shutil
import socket
import subprocess
import sys
import time

import kazoo.testing.harness
import pytest

SERVER, DIRECTORY = sys.argv[1], pathlib.Path(sys.argv[2])

# kazoo's own harness turns on the same features. Its tests use the superuser password `test`.
COMMON = """tickTime=2000
initLimit=4
syncLimit=2
preAllocSize=1024
reconfigEnabled=true
4lw.commands.whitelist=*
readonlymode.enabled=true
maxClientCnxns=0
admin.enableServer=false
metricsProvider.httpPort=0
DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=
"""


def free_ports(count):
    sockets = [socket.socket() for _ in range(count)]
    for it in sockets:
        it.bind(("127.0.0.1", 0))
    ports = [it.getsockname()[1] for it in sockets]
    for it in sockets:
        it.close()
    return ports


class Server:
    """One member, with the interface of kazoo's `ManagedZooKeeper`."""

    def __init__(self, number, ports):
        self.number, self.ports, self.process = number, ports, None
        self.directory = DIRECTORY / str(number)

    @property
    def address(self):
        return f"127.0.0.1:{self.ports[2]}"

    @property
    def running(self):
        return self.process is not None

    def line(self):
        quorum, election, client = self.ports
        return f"server.{self.number}=127.0.0.1:{quorum}:{election};127.0.0.1:{client}\n"

    def run(self):
        if not self.process:
            with open(self.directory / "server.log", "ab") as log:
                self.process = subprocess.Popen([SERVER, self.directory / "zoo.cfg"], stdout=log, stderr=log)

    def stop(self):
        if self.process:
            self.process.terminate()
            self.process.wait()
            self.process = None


class Cluster:
    """The part of the `ZookeeperCluster` interface that kazoo's tests use."""

    def __init__(self):
        self.servers = [Server(number, free_ports(3)) for number in (1, 2, 3)]
        self.local_sessions = "false"

    def __getitem__(self, index):
        return self.servers[index]

    def __iter__(self):
        return iter(self.servers)

    def start(self):
        members = "".join(it.line() for it in self.servers)
        local = f"localSessionsEnabled={self.local_sessions}\nlocalSessionsUpgradingEnabled={self.local_sessions}\n"
        for server in self.servers:
            data = server.directory / "data"
            data.mkdir(parents=True, exist_ok=True)
            (data / "myid").write_text(str(server.number))
            (server.directory / "zoo.cfg").write_text(f"{COMMON}{local}dataDir={data}\n{members}")
            server.run()
        time.sleep(0.5)

    def stop(self):
        for server in self.servers:
            server.stop()

    def terminate(self):
        self.stop()
        for server in self.servers:
            shutil.rmtree(server.directory, ignore_errors=True)

    def reset(self):
        self.terminate()
        self.start()

    def get_logs(self):
        return []


CLUSTER = Cluster()


def get_global_cluster():
    """Returns the cluster. It starts again from empty if a test has switched local sessions on or off."""
    local_sessions = os.environ.get("ZOOKEEPER_LOCAL_SESSION_RO", "false")
    if local_sessions != CLUSTER.local_sessions:
        CLUSTER.terminate()
        CLUSTER.local_sessions = local_sessions
    return CLUSTER


class OnlyServerTests:
    """A pytest plugin that drops kazoo's unit tests. They use no server, and some connect to fixed addresses."""

    @staticmethod
    def pytest_collection_modifyitems(items):
        items[:] = [it for it in items if it.cls and issubclass(it.cls, kazoo.testing.harness.KazooTestHarness)]


kazoo.testing.harness.get_global_cluster = get_global_cluster

if __name__ == "__main__":
    tests = pathlib.Path(kazoo.__file__).parent / "tests"
    # kazoo skips one test outside CI. Without a version in the environment, the tests ask the server for it.
    os.environ["CI"] = "true"
    os.environ.pop("ZOOKEEPER_VERSION", None)
    arguments = ["-p", "no:cacheprovider", "--rootdir", str(tests), str(tests), *sys.argv[3:]]
    try:
        sys.exit(pytest.main(arguments, plugins=[OnlyServerTests()]))
    finally:
        CLUSTER.terminate()

"""Runs kazoo's published tests against three zab-servers in place of Apache ZooKeeper.

    python suite.py SERVER DIRECTORY [pytest arguments]

If THROUGH_PROXY names the `zab` binary, each server's plaintext port is behind a proxy that starts and stops with it.
"""

import importlib
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import time

import kazoo.client
import kazoo.protocol.connection
import kazoo.testing.common
import kazoo.testing.harness
import pytest

SERVER, DIRECTORY = sys.argv[1], pathlib.Path(sys.argv[2])
PROXY = os.environ.get("THROUGH_PROXY")

# kazoo's `ManagedZooKeeper` turns on the same features. The rest comes from kazoo's harness.
COMMON = """tickTime=2000
initLimit=4
syncLimit=2
preAllocSize=1024
readonlymode.enabled=true
maxClientCnxns=0
zab.ioShards=4
admin.enableServer=false
metricsProvider.httpPort=0
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
secureClientPortAddress=127.0.0.1
ssl.keyStore.location={directory}/keystore.jks
ssl.keyStore.password=apassword
ssl.trustStore.location={directory}/truststore.jks
ssl.trustStore.password=apassword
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

    def __init__(self, number, ports, flags):
        self.number, self.ports, self.flags, self.process = number, ports, flags, None
        self.directory, self.proxy = DIRECTORY / str(number), None

    @property
    def address(self):
        return f"127.0.0.1:{self.ports[4 if PROXY else 2]}"

    @property
    def secure_address(self):
        return f"127.0.0.1:{self.ports[3]}"

    @property
    def running(self):
        return self.process is not None

    def line(self):
        quorum, election, client, *_ = self.ports
        return f"server.{self.number}=127.0.0.1:{quorum}:{election};127.0.0.1:{client}\n"

    def run(self):
        if not self.process:
            with open(self.directory / "server.log", "ab") as log:
                command, environment = [SERVER, self.directory / "zoo.cfg"], {**os.environ, "JVMFLAGS": self.flags}
                self.process = subprocess.Popen(command, env=environment, stdout=log, stderr=log)
                if PROXY:
                    command = [PROXY, "proxy", f"--server=127.0.0.1:{self.ports[2]}", f"--listen={self.address}"]
                    # kazoo has the other servers' addresses, so it should not wait for this one.
                    self.proxy = subprocess.Popen([*command, "--connect-timeout=1s"], stdout=log, stderr=log)

    def stop(self):
        if self.process:
            for process in filter(None, [self.proxy, self.process]):
                process.terminate()
                process.wait()
            self.process = None


class Cluster(kazoo.testing.common.ZookeeperCluster):
    """Runs zab-servers with the settings, JVM flags, JAAS file and certificates that kazoo's harness chooses."""

    def __init__(self, configuration_entries, java_system_properties, jaas_config, **_):
        super().__init__(size=0)
        self.entries, self.jaas = "".join(f"{it}\n" for it in configuration_entries), jaas_config or ""
        flags = " ".join([f"-Djava.security.auth.login.config={DIRECTORY}/jaas.conf", *java_system_properties])
        ports = free_ports(15)
        self.servers = [Server(number, ports[number - 1 :: 3], flags) for number in (1, 2, 3)]

    def __getitem__(self, index):
        return self.servers[index]

    def __iter__(self):
        return iter(self.servers)

    def start(self):
        members = "".join(it.line() for it in self.servers)
        common = COMMON.format(directory=DIRECTORY) + self.entries
        (DIRECTORY / "jaas.conf").write_text(self.jaas)
        for store in ("keystore", "truststore"):
            self._ssl_configuration[store].save(DIRECTORY / f"{store}.jks", "apassword")
        for server in self.servers:
            data = server.directory / "data"
            data.mkdir(parents=True, exist_ok=True)
            (data / "myid").write_text(str(server.number))
            own = f"dataDir={data}\nsecureClientPort={server.ports[3]}\n"
            (server.directory / "zoo.cfg").write_text(common + own + members)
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


class OnlyServerTests:
    """A pytest plugin that drops kazoo's unit tests. They use no server, and some connect to fixed addresses."""

    @staticmethod
    def pytest_collection_modifyitems(items):
        items[:] = [it for it in items if it.cls and issubclass(it.cls, kazoo.testing.harness.KazooTestHarness)]


class Connection(kazoo.protocol.connection.ConnectionHandler):
    """Starts a SASL login only after `KazooClient.start` has queued its request for the chroot.

    Three tests expect `start` to raise `AuthFailedError`, which it gets as the result of that request. If the login
    fails before the request is queued, `start` raises another error. This also happens with Apache ZooKeeper.
    """

    def _authenticate_with_sasl(self, host, timeout):
        while not self.client._queue and not self.client._stopped.is_set():
            time.sleep(0.001)
        super()._authenticate_with_sasl(host, timeout)


kazoo.client.ConnectionHandler = Connection
kazoo.testing.harness.ZookeeperCluster = Cluster

if __name__ == "__main__":
    tests = pathlib.Path(kazoo.__file__).parent / "tests"
    # kazoo skips one test outside CI. Without a version in the environment, the tests ask the server for it.
    os.environ["CI"] = "true"
    os.environ.pop("ZOOKEEPER_VERSION", None)
    importlib.import_module("kazoo.tests.util")
    # The tests have now read the environment. The harness needs a version to choose its settings, and one test
    # expects the server to report it. So this is the version in zab-server's `srvr`, not that of the Java tests.
    os.environ["ZOOKEEPER_VERSION"] = "3.9.5"
    arguments = ["-p", "no:cacheprovider", "--rootdir", str(tests), str(tests), *sys.argv[3:]]
    # The harness terminates the servers at exit.
    sys.exit(pytest.main(arguments, plugins=[OnlyServerTests()]))

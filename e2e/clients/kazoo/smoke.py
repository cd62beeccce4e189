"""A smoke test of zab-server with the Python client kazoo.

Usage: smoke.py HOSTS [KILL...]

HOSTS is `host:port,host:port`. KILL is a command that kills the first host. If it is given, the test also checks
failover to the other hosts. The output ends with `kazoo: all steps passed`, or with a traceback.
"""

import os
import subprocess
import sys
import threading
import time
import traceback

from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, NoAuthError, NodeExistsError, NoNodeError, NotEmptyError
from kazoo.exceptions import RolledBackError, RuntimeInconsistency
from kazoo.protocol.states import KazooState
from kazoo.security import make_digest_acl

TIMEOUT = 30


def connect(hosts, **options):
    client = KazooClient(hosts=hosts, timeout=10, randomize_hosts=False, **options)
    client.start(timeout=TIMEOUT)
    return client


def assert_raises(error, call, *arguments, **options):
    try:
        call(*arguments, **options)
    except error:
        return
    raise AssertionError(f"{call} did not raise {error}")


def wait_for(what, condition):
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"timed out after {TIMEOUT} s waiting for {what}"
        time.sleep(0.02)


def creates(client, other):
    client.ensure_path("/smoke/basics")
    assert client.create("/smoke/basics/a", b"one") == "/smoke/basics/a"
    assert_raises(NodeExistsError, client.create, "/smoke/basics/a")
    data, stat = client.get("/smoke/basics/a")
    assert (data, stat.version, stat.dataLength) == (b"one", 0, 3)
    assert client.set("/smoke/basics/a", b"two", version=0).version == 1
    assert_raises(BadVersionError, client.set, "/smoke/basics/a", b"three", version=0)
    assert_raises(NotEmptyError, client.delete, "/smoke/basics")
    path, stat = client.create("/smoke/basics/b", b"", include_data=True)
    assert path == "/smoke/basics/b" and stat.ephemeralOwner == 0
    other.sync("/smoke")
    assert other.get("/smoke/basics/a")[0] == b"two"
    names, stat = other.get_children("/smoke/basics", include_data=True)
    assert sorted(names) == ["a", "b"] and stat.numChildren == 2
    client.delete("/smoke/basics/b")
    assert_raises(NoNodeError, client.get, "/smoke/basics/b")
    assert client.exists("/smoke/basics/b") is None
    big = b"x" * 900_000
    client.create("/smoke/basics/big", big)
    assert client.get("/smoke/basics/big")[0] == big
    pending = [client.set_async("/smoke/basics/a", str(n).encode()) for n in range(500)]
    assert [p.get(timeout=TIMEOUT).version for p in pending] == list(range(2, 502))
    client.delete("/smoke/basics", recursive=True)


def sequences(client, other):
    client.ensure_path("/smoke/sequence")
    paths = [client.create("/smoke/sequence/n-", sequence=True) for _ in range(3)]
    assert paths == [f"/smoke/sequence/n-{n:010}" for n in range(3)], paths
    assert other.create("/smoke/sequence/m-", sequence=True, ephemeral=True).endswith("m-0000000003")


def watches(client, other):
    events = []
    client.ensure_path("/smoke/watches")
    assert client.exists("/smoke/watches/a", watch=events.append) is None
    other.create("/smoke/watches/a", b"")
    wait_for("the creation event", lambda: len(events) == 1)
    assert (events[0].type, events[0].path) == ("CREATED", "/smoke/watches/a")
    seen, children = [], []
    client.DataWatch("/smoke/watches/a")(lambda data, stat: seen.append(data))
    client.ChildrenWatch("/smoke/watches")(lambda names: children.append(sorted(names)))
    other.set("/smoke/watches/a", b"1")
    wait_for("the data watch", lambda: seen[-1] == b"1")
    other.create("/smoke/watches/b", b"")
    wait_for("the children watch", lambda: children[-1] == ["a", "b"])
    other.delete("/smoke/watches/a")
    wait_for("the deletion event", lambda: seen[-1] is None and children[-1] == ["b"])


def ephemerals(client, hosts):
    short = connect(hosts)
    short.create("/smoke/short", b"", ephemeral=True)
    session = short.client_id[0]
    client.sync("/smoke")
    assert client.exists("/smoke/short").ephemeralOwner == session
    gone = threading.Event()
    client.exists("/smoke/short", watch=lambda event: gone.set())
    short.stop()
    assert gone.wait(TIMEOUT), "the ephemeral znode outlived its session"
    short.close()


def transactions(client):
    client.ensure_path("/smoke/transaction")
    transaction = client.transaction()
    transaction.create("/smoke/transaction/a", b"1")
    transaction.check("/smoke/transaction", version=0)
    transaction.set_data("/smoke/transaction/a", b"2")
    results = transaction.commit()
    assert results[0] == "/smoke/transaction/a" and results[1] is True and results[2].version == 1, results
    transaction = client.transaction()
    transaction.create("/smoke/transaction/b")
    transaction.delete("/smoke/transaction/none")
    transaction.create("/smoke/transaction/c")
    kinds = [type(result) for result in transaction.commit()]
    assert kinds == [RolledBackError, NoNodeError, RuntimeInconsistency], kinds
    assert client.get_children("/smoke/transaction") == ["a"]


def acls(client, other):
    acl = make_digest_acl("reader", "secret", all=True)
    client.create("/smoke/guarded", b"treasure", acl=[acl])
    other.sync("/smoke")
    assert_raises(NoAuthError, other.get, "/smoke/guarded")
    other.add_auth("digest", "reader:secret")
    assert other.get("/smoke/guarded")[0] == b"treasure"
    assert other.get_acls("/smoke/guarded")[0] == [acl]


def locks(clients):
    held, worst, rounds = [0], [0], [0]

    def work(client):
        for _ in range(5):
            with client.Lock("/smoke/lock", str(client.client_id[0])):
                held[0] += 1
                worst[0] = max(worst[0], held[0])
                time.sleep(0.005)
                rounds[0] += 1
                held[0] -= 1

    workers = [threading.Thread(target=work, args=(client,)) for client in clients]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join(TIMEOUT)
    assert (worst[0], rounds[0]) == (1, 5 * len(clients)), (worst, rounds)


def elections(clients):
    leaders, step_down = [], threading.Event()

    def lead(name):
        leaders.append(name)
        step_down.wait(TIMEOUT)

    elections = [client.Election("/smoke/election", str(n)) for n, client in enumerate(clients)]
    workers = []
    for n, election in enumerate(elections):
        workers.append(threading.Thread(target=election.run, args=(lead, n)))
        workers[-1].start()
        wait_for("the contender to register", lambda: len(election.contenders()) == n + 1)
    wait_for("a leader", lambda: leaders)
    assert elections[0].contenders() == [str(n) for n in range(len(clients))]
    assert leaders == [0], leaders
    step_down.set()
    for worker in workers:
        worker.join(TIMEOUT)
    assert leaders == list(range(len(clients))), leaders


def counters(clients):
    for client in clients:
        counter = client.Counter("/smoke/counter")
        for _ in range(5):
            counter += 1
    clients[0].sync("/smoke")
    assert clients[0].Counter("/smoke/counter").value == 5 * len(clients)


def failover(hosts, kill):
    states, seen = [], []
    client = connect(hosts)
    client.add_listener(states.append)
    client.ensure_path("/smoke/survivor")
    client.create("/smoke/survivor/ephemeral", b"", ephemeral=True)
    # kazoo drops plain watches when it disconnects. A DataWatch registers itself again.
    client.DataWatch("/smoke/survivor/later")(lambda data, stat: seen.append(data))
    assert seen == [None]
    lock = client.Lock("/smoke/survivor/lock", "survivor")
    lock.acquire(timeout=TIMEOUT)
    session = client.client_id[0]
    subprocess.run(kill, check=True)
    wait_for("the connection loss", lambda: KazooState.SUSPENDED in states)
    wait_for("a new connection", lambda: client.connected)
    client.retry(client.create, "/smoke/survivor/later", b"late")
    wait_for("the watch from before the failover", lambda: seen[-1] == b"late")
    assert client.client_id[0] == session
    assert client.exists("/smoke/survivor/ephemeral").ephemeralOwner == session
    assert KazooState.LOST not in states, states
    lock.release()
    client.stop()
    client.close()


def main():
    hosts, kill = sys.argv[1], sys.argv[2:]
    servers = hosts.split(",")
    # One client per server, or three clients for a standalone server.
    clients = [connect(server) for server in (servers if len(servers) > 1 else servers * 3)]
    first, second = clients[0], clients[1]
    steps = [
        (creates, (first, second)),
        (sequences, (first, second)),
        (watches, (first, second)),
        (ephemerals, (first, hosts)),
        (transactions, (first,)),
        (acls, (first, second)),
        (locks, (clients,)),
        (elections, (clients,)),
        (counters, (clients,)),
    ]
    for step, arguments in steps:
        step(*arguments)
        print("kazoo:", step.__name__, flush=True)
    for client in clients:
        client.stop()
        client.close()
    if kill:
        failover(hosts, kill)
        print("kazoo: failover", flush=True)
    print("kazoo: all steps passed")


try:
    main()
except BaseException:
    # Exit without joining the threads, which may be blocked forever after a failure.
    traceback.print_exc()
    sys.stdout.flush()
    os._exit(1)

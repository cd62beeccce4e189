"""Logs in with SASL. Prints the identity that the server puts into an `auth` ACL, or the error.

    python login.py ADDRESS mechanism=DIGEST-MD5 username=alice password=secret
"""

import sys

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.protocol.states import KeeperState
from kazoo.security import CREATOR_ALL_ACL

client = KazooClient(sys.argv[1], sasl_options=dict(it.split("=", 1) for it in sys.argv[2:]))
# The error after a failed login depends on timing, but the client always passes through one state.
states = []
client.add_listener(lambda _: states.append(client.client_state))
try:
    client.start(timeout=30)
    path = client.create("/login-", acl=CREATOR_ALL_ACL, ephemeral=True, sequence=True)
    print(*(f"{it.id.scheme}:{it.id.id}" for it in client.get_acls(path)[0]))
except (KazooException, KazooTimeoutError):
    client.stop()
    if KeeperState.AUTH_FAILED not in states:
        raise
    print("AuthFailed")
finally:
    client.stop()

"""Prints kazoo's errors for the requests of e2e/clients/java/ErrorCodes.java.

Usage: error_codes.py HOSTS
"""

import sys

from kazoo.client import KazooClient
from kazoo.exceptions import ZookeeperError

LARGE = bytes(900_000)

client = KazooClient(hosts=sys.argv[1], timeout=30)
client.start()
try:
    client.set("/", LARGE)
except ZookeeperError as error:
    print(type(error).__name__)
too_large, ephemeral = client.transaction(), client.transaction()
too_large.set_data("/", LARGE)
ephemeral.create("/e", ephemeral=True)
for transaction in too_large, ephemeral:
    print(type(transaction.commit()[0]).__name__)
client.exists("/")
client.stop()

"""Holds a lock while its user is deleted. Prints the seconds until the lock is gone.

python revoked.py ADDRESSES USER:PASSWORD SUPERUSER:PASSWORD LOCK
"""

import sys
import time

from kazoo.client import KazooClient

addresses, login, superuser_login, lock = sys.argv[1:]
holder = KazooClient(addresses, timeout=10, auth_data=[("digest", login)], connection_retry={"max_tries": -1})
superuser = KazooClient(addresses, auth_data=[("digest", superuser_login)])
holder.start()
superuser.start()
holder.Lock(lock).acquire()
superuser.delete("/zookeeper/users/" + login.split(":")[0])
revoked = time.monotonic()
while superuser.get_children(lock) and time.monotonic() - revoked < 90:
    time.sleep(0.1)
print(round(time.monotonic() - revoked))

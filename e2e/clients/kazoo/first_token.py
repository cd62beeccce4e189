"""Prints the first token of a Kerberos login in hexadecimal, made by MIT Kerberos from the cached tickets.

    python first_token.py SERVICE@HOST
"""

import base64
import sys

import kerberos

_, context = kerberos.authGSSClientInit(sys.argv[1])
kerberos.authGSSClientStep(context, "")
print(base64.b64decode(kerberos.authGSSClientResponse(context)).hex())

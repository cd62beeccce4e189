#!/bin/bash
# The entry point of Bitnami's tag. run.sh does the setup, so that it also works without this script.
exec "$@"

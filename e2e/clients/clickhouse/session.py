"""Runs SQL statements in one session of chdb, which embeds ClickHouse and its Keeper client.

Usage: session.py DIRECTORY CONFIG

Each line of the input is a statement. Each line of the output is its result, or `error:` and the
message.
"""

import sys

from chdb import session


def main() -> None:
    directory, config = sys.argv[1:]
    engine = session.Session(f"{directory}?config-file={config}")
    for statement in sys.stdin:
        try:
            result = str(engine.query(statement, "TSV"))
        except RuntimeError as error:
            result = f"error: {error}"
        print(" ".join(result.split()), flush=True)
    engine.close()


main()

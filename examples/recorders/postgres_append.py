#!/usr/bin/env python3
"""Runs list-append transactions against PostgreSQL, and prints their history for `synod check`."""

import argparse
import contextlib
import itertools
import json
import os
import random
import socket
import sys
import threading
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import psycopg
from psycopg import errors

Connection = psycopg.Connection[tuple[Any, ...]]
# ["append", key, element] or ["r", key, the list that was read].
Access = list[Any]

TABLE = f"list_append_{uuid.uuid4().hex}"
READ = f"SELECT list FROM {TABLE} WHERE key = %s"
APPEND = f"""INSERT INTO {TABLE} AS old VALUES (%s, ARRAY[%s::bigint])
             ON CONFLICT (key) DO UPDATE SET list = old.list || excluded.list"""


def transaction(number: int) -> list[Access]:
    """Two to four accesses. Unique elements let the checker find the writer of each one."""
    accesses: list[Access] = []
    for position in range(random.randint(2, 4)):
        # Few keys at a time cause conflicts; moving on to new keys keeps the lists short.
        key = number // 20 + random.randrange(6)
        accesses.append(random.choice([["r", key, None], ["append", key, number * 10 + position]]))
    return accesses


@contextlib.contextmanager
def deadline(connection: Connection, seconds: float) -> Iterator[None]:
    """Breaks the connection after `seconds`. Unlike statement_timeout, this works if the server hangs."""
    with socket.socket(fileno=os.dup(connection.fileno())) as channel:

        def disconnect() -> None:
            with contextlib.suppress(OSError):
                channel.shutdown(socket.SHUT_RDWR)

        timer = threading.Timer(seconds, disconnect)
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
            timer.join()


def execute(connection: Connection, isolation: str, accesses: list[Access]) -> str:
    """Runs one transaction, fills in its reads, and returns its outcome: ok, fail or info."""
    try:
        # The lock timeout resolves deadlocks sooner than the server's detector, which waits a second.
        connection.execute(f"BEGIN ISOLATION LEVEL {isolation}; SET LOCAL lock_timeout = '50ms'")
        for access in accesses:
            if access[0] == "append":
                connection.execute(APPEND, access[1:])
            else:
                row = connection.execute(READ, [access[1]]).fetchone()
                access[2] = row[0] if row else []
    except psycopg.OperationalError:
        return "fail"  # COMMIT was never sent.
    try:
        connection.execute("COMMIT")
    except (errors.SerializationFailure, errors.DeadlockDetected):
        return "fail"  # The server says that it rolled back.
    except psycopg.OperationalError:
        return "info"  # It may have committed, or may still do so.
    return "ok"


def client(options: argparse.Namespace, process: int, numbers: Iterator[int]) -> None:
    """Runs one transaction at a time, and prints a line for each."""
    connection = connect(options.database)
    while (number := next(numbers)) < options.transactions:
        accesses = transaction(number)
        start = time.monotonic_ns()
        try:
            if connection.closed:
                connection = connect(options.database)
        except psycopg.OperationalError:
            outcome = "fail"
            time.sleep(0.1)
        else:
            with deadline(connection, options.timeout):
                outcome = execute(connection, options.isolation.replace("-", " "), accesses)
                if outcome != "ok":
                    with contextlib.suppress(psycopg.OperationalError):
                        connection.rollback()
        line = {"process": process, "f": "txn", "value": accesses, "type": outcome, "start": start}
        if outcome == "info":
            # The transaction stays open in the history, so the client continues as a new process.
            process += options.clients
        else:
            line["end"] = time.monotonic_ns()
        sys.stdout.write(json.dumps(line) + "\n")
    connection.close()


def connect(database: str) -> Connection:
    return psycopg.connect(database, autocommit=True, connect_timeout=5, prepare_threshold=None)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("database", help="connection string, such as postgresql://user@host:5432/name")
    parser.add_argument("isolation", choices=["read-committed", "repeatable-read", "serializable"])
    parser.add_argument("--transactions", type=int, default=2000, help="in total (default: 2000)")
    parser.add_argument("--clients", type=int, default=8, help="concurrent connections (default: 8)")
    parser.add_argument("--timeout", type=float, default=2, help="seconds per transaction (default: 2)")
    options = parser.parse_args()
    if not (options.transactions > 0 and options.clients > 0 and options.timeout > 0):
        parser.error("--transactions, --clients and --timeout must be positive")

    with connect(options.database) as connection:
        connection.execute(f"CREATE TABLE {TABLE} (key bigint PRIMARY KEY, list bigint[] NOT NULL)")
    print(json.dumps({"synod": "history", "model": "list-append"}))
    numbers = itertools.count()
    try:
        with ThreadPoolExecutor(options.clients) as pool:
            try:
                list(pool.map(lambda process: client(options, process, numbers), range(options.clients)))
            finally:
                options.transactions = 0  # Stops the clients after an error or Ctrl-C.
    finally:
        with connect(options.database) as connection:
            connection.execute(f"DROP TABLE {TABLE}")


if __name__ == "__main__":
    try:
        main()
    except psycopg.Error as error:
        sys.exit(f"PostgreSQL: {error}")
    except KeyboardInterrupt:
        sys.exit(130)

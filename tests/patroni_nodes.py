"""Patroni with a real PostgreSQL, as a client of the cluster under test."""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from buckets import reserve_port
from rig import ENVIRONMENT, ROOT, Json, request, run, until


@contextmanager
def patroni_node(directory: Path, name: str, etcd3: Json, timeouts: Json) -> Iterator[int]:
    """Runs Patroni with these sections of its configuration, and returns the port of its API. Its log is NAME.log."""
    directory.chmod(0o1777)
    path = run("sh", "-c", '. "$0"; printf %s "$PATH"', f"{ROOT}/examples/servers/postgres.sh")
    with reserve_port() as api_socket, reserve_port() as database_socket:
        api, database = api_socket.getsockname()[1], f"127.0.0.1:{database_socket.getsockname()[1]}"
        settings = {
            "scope": "pair", "name": name, "watchdog": {"mode": "off"},
            "restapi": {"listen": f"127.0.0.1:{api}"},
            "etcd3": etcd3,
            "bootstrap": {"dcs": timeouts, "initdb": ["no-sync"]},
            "postgresql": {"listen": database, "connect_address": database, "data_dir": f"{directory}/{name}", "pgpass": f"{directory}/{name}.pass",
                           "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                           "parameters": {"unix_socket_directories": ""}, "basebackup": {"checkpoint": "fast"}},
        }
        (directory / f"{name}.yaml").write_text(json.dumps(settings))
        log = directory / f"{name}.log"
        # PostgreSQL does not run as root.
        user = "nobody" if os.geteuid() == 0 else None
        environment = {**ENVIRONMENT, "PATH": path}
        with log.open("w") as output, subprocess.Popen(["patroni", f"{name}.yaml"], cwd=directory, env=environment, user=user, stdout=output, stderr=output) as process:
            try:
                until(f"{name} serves", lambda: request(api, "GET", "/read-only"))
                yield api
            except BaseException:
                print(log.read_text()[-3000:])
                raise
            finally:
                process.terminate()

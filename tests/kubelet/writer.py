"""A client that runs on a node, and writes five times a second, each time on a new connection.

It stops when the file of --stop exists, reads its acknowledged writes back, and prints a report as JSON. A *dropped* connection is one
that could not be opened, or was closed without a response. The *gap* is the longest time without an acknowledged write.
"""

import argparse
import base64
import http.client
import json
import ssl
import time
from pathlib import Path
from typing import Any

SECONDS_MAX = 1800
PAUSE_SECONDS = 0.2
TIMEOUT_SECONDS = 5
PKI = "/etc/kubernetes/pki"


class Target:
    def __init__(self) -> None:
        self.dropped = 0
        self.headers: dict[str, str] = {}

    def request(self, connection: http.client.HTTPConnection, method: str, path: str, body: object = None) -> Any:
        """The response's JSON, or None after any failure."""
        is_connected = False
        try:
            connection.connect()
            is_connected = True
            connection.request(method, path, None if body is None else json.dumps(body), self.headers)
            response = connection.getresponse()
            return json.load(response) if response.status < 300 else None
        except (OSError, http.client.HTTPException) as error:
            if not (is_connected and isinstance(error, TimeoutError)):
                self.dropped += 1
            return None
        finally:
            connection.close()


class Store(Target):
    """Keys in a store, through its JSON gateway."""

    def __init__(self, address: str, password: str | None) -> None:
        super().__init__()
        self.address = address
        self.password = password
        self.prefix = f"written/{time.time_ns()}/"

    def post(self, path: str, **fields: str) -> Any:
        return self.request(http.client.HTTPConnection(self.address, 2379, timeout=TIMEOUT_SECONDS), "POST", f"/v3/{path}", fields)

    def call(self, path: str, **keys: str) -> Any:
        if self.password and not self.headers and (login := self.post("auth/authenticate", name="root", password=self.password)):
            self.headers = {"Authorization": login["token"]}
        reply = self.post(path, **{name: base64.b64encode(key.encode()).decode() for name, key in keys.items()})
        if not reply:
            self.headers = {}
        return reply

    def write(self, number: int) -> bool:
        return bool(self.call("kv/put", key=f"{self.prefix}{number}"))

    def read(self) -> set[int] | None:
        reply = self.call("kv/range", key=self.prefix, range_end=f"{self.prefix}~")
        return {int(base64.b64decode(pair["key"]).split(b"/")[-1]) for pair in reply.get("kvs", [])} if reply else None


class ApiServer(Target):
    """Entries of a ConfigMap, through an API server."""

    def __init__(self, address: str, name: str) -> None:
        super().__init__()
        self.address = address
        self.path = f"/api/v1/namespaces/default/configmaps/{name}"
        self.prefix = f"{time.time_ns()}-"
        self.headers = {"Content-Type": "application/merge-patch+json"}
        self.tls = ssl.create_default_context(cafile=f"{PKI}/ca.crt")
        self.tls.load_cert_chain(f"{PKI}/apiserver-kubelet-client.crt", f"{PKI}/apiserver-kubelet-client.key")

    def call(self, method: str, body: object = None) -> Any:
        return self.request(http.client.HTTPSConnection(self.address, 6443, timeout=TIMEOUT_SECONDS, context=self.tls), method, self.path, body)

    def write(self, number: int) -> bool:
        return bool(self.call("PATCH", {"data": {f"{self.prefix}{number}": ""}}))

    def read(self) -> set[int] | None:
        reply = self.call("GET")
        return {int(key.removeprefix(self.prefix)) for key in reply.get("data", {}) if key.startswith(self.prefix)} if reply else None


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("address")
    parser.add_argument("--stop", type=Path, required=True)
    parser.add_argument("--config-map", help="write to this ConfigMap of an API server, instead of to a store")
    parser.add_argument("--password", help="of the store's user root")
    options = parser.parse_args()
    target = ApiServer(options.address, options.config_map) if options.config_map else Store(options.address, options.password)

    acknowledged: set[int] = set()
    attempts = 0
    gap = 0.0
    began = last = time.monotonic()
    # The last write must succeed too, so that no gap is cut short.
    is_written = False
    while not (is_written and options.stop.exists()):
        if time.monotonic() > began + SECONDS_MAX:
            raise SystemExit(f"not stopped after {SECONDS_MAX} s")
        attempts += 1
        is_written = target.write(attempts)
        if is_written:
            if not acknowledged:
                print("writing", flush=True)
            acknowledged.add(attempts)
            gap = max(gap, time.monotonic() - last)
            last = time.monotonic()
        time.sleep(PAUSE_SECONDS)
    dropped = target.dropped

    for _ in range(30):
        if (found := target.read()) is not None:
            print(json.dumps({"writes": len(acknowledged), "lost": len(acknowledged - found), "dropped": dropped, "gap": gap}))
            return
        time.sleep(1)
    raise SystemExit("cannot read the writes back")


if __name__ == "__main__":
    main()

"""What the example programs share: a small client of etcd's JSON gateway, and the flag --bug."""

import argparse
import json
import os
from base64 import b64decode, b64encode
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from typing import Any

Message = dict[str, Any]

# The header with the token of the last login.
credentials: dict[str, str] = {}


class EtcdError(Exception):
    """A call has failed. If it was a write, it may still have been applied."""


def chosen_bug(*bugs: str) -> str | None:
    """Returns the mistake that the user asks the program to make."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--bug", choices=bugs)
    bug: str | None = parser.parse_args().bug
    return bug


def encode(text: str) -> str:
    return b64encode(text.encode()).decode()


def decode(text: str) -> str:
    return b64decode(text).decode()


def stream(path: str, request: Message, require_leader: bool = True) -> Iterator[Message]:
    """Sends a request, and yields each of its responses."""
    headers = {"Grpc-Metadata-hasleader": "true"} if require_leader else {}
    if path != "auth/authenticate":
        headers |= credentials
    try:
        with closing(HTTPConnection(os.environ["ETCD_ENDPOINTS"])) as connection:
            connection.request("POST", f"/v3/{path}", json.dumps(request), headers)
            for line in connection.getresponse():
                response = json.loads(line)
                if "error" in response:
                    raise EtcdError(response["error"])
                yield response.get("result", response)
    except (OSError, HTTPException, json.JSONDecodeError) as error:
        raise EtcdError(error) from error


def call(path: str, request: Message) -> Message:
    """Sends a request that has one response."""
    for response in stream(path, request):
        return response
    raise EtcdError("the connection was closed")


def log_in(name: str, password: str) -> None:
    """Gets the token for all further requests."""
    credentials["Authorization"] = call("auth/authenticate", {"name": name, "password": password})["token"]

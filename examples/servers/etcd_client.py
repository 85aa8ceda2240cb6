"""The workloads lin-kv and g-set on the JSON gateway of etcd or Synod."""

import json
from base64 import b64decode, b64encode
from http.client import HTTPConnection, HTTPException

from lines import ADDRESS, MISMATCH, NO_SUCH_KEY, Body, error, serve

connection = HTTPConnection(ADDRESS, 2379, timeout=1)


def encode(value: object) -> str:
    return b64encode(str(value).encode()).decode()


def call(method: str, **request: object) -> Body:
    try:
        connection.request("POST", "/v3/kv/" + method, json.dumps(request).encode())
        response = connection.getresponse()
        text = response.read().decode()
    except (OSError, HTTPException) as failure:
        # A late response must not be taken for that of the next request.
        connection.close()
        raise OSError(failure) from failure
    if response.status != 200:
        raise OSError(text)
    return dict(json.loads(text))


def values(**request: str) -> list[int]:
    return [int(b64decode(pair["value"])) for pair in call("range", **request).get("kvs", [])]


def handle(request: Body) -> Body:
    key = encode(request.get("key"))
    match request:
        case {"type": "init"}:
            values(key=key)
        case {"type": "read", "key": _}:
            found = values(key=key)
            return {"value": found[0]} if found else error(NO_SUCH_KEY)
        case {"type": "write", "value": value}:
            call("put", key=key, value=encode(value))
        case {"type": "cas", "from": old, "to": new}:
            compare = {"key": key, "target": "VALUE", "value": encode(old)}
            put = {"request_put": {"key": key, "value": encode(new)}}
            if not call("txn", compare=[compare], success=[put]).get("succeeded"):
                return error(MISMATCH)
        case {"type": "add", "element": element}:
            call("put", key=encode(f"set/{element}"), value=encode(element))
        case {"type": "read"}:
            return {"value": values(key=encode("set/"), range_end=encode("set0"))}
        case _:
            raise NotImplementedError(request)
    return {}


serve(handle)

"""Keeps a service registered with a lease. It is correct unless it gets --bug."""

import time

from gateway import EtcdError, call, chosen_bug, encode

BUG = chosen_bug("dead-lease", "lost-key")


def keep_alive(lease: str) -> None:
    """Renews the lease until it ends."""
    while True:
        response = call("lease/keepalive", {"ID": lease})
        # The renewal of an ended lease is no error. Its response only lacks the TTL.
        if "TTL" not in response and BUG != "dead-lease":
            return
        time.sleep(0.5)


is_registered = False
while True:
    try:
        lease = call("lease/grant", {"TTL": 3})["ID"]
        if not is_registered:
            call("kv/put", {"key": encode("/services/web"), "value": encode("up"), "lease": lease})
            is_registered = True
        keep_alive(lease)
    except EtcdError as error:
        print("retrying:", error, flush=True)
        time.sleep(0.1)
    # The key is deleted with the old lease, and a new lease does not bring it back.
    if BUG != "lost-key":
        is_registered = False

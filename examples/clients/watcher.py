"""Prints the keys below /config/, and then each change. It is correct unless it gets --bug."""

import time

from gateway import EtcdError, call, chosen_bug, decode, encode, stream

BUG = chosen_bug("dead-watch", "watch-gap", "silent-watch")
PREFIX = {"key": encode("/config/"), "range_end": encode("/config0")}


def list_keys() -> int:
    """Prints all keys, and returns the revision of that list."""
    response = call("kv/range", PREFIX)
    print("keys:", [decode(pair["key"]) for pair in response.get("kvs", [])], flush=True)
    return int(response["header"]["revision"])


revision = None
while True:
    try:
        if revision is None:
            revision = list_keys()
        request = {"create_request": {**PREFIX, "start_revision": revision + 1}}
        # A watch that does not require a leader stays open on a member that is cut off.
        for response in stream("watch", request, require_leader=BUG != "silent-watch"):
            if response.get("created") and BUG == "watch-gap":
                # This is the store's revision. The missed events have not arrived yet.
                revision = int(response["header"]["revision"])
            # A compaction cancels the watch, but the stream stays open and reports no error.
            if response.get("canceled") and BUG != "dead-watch":
                revision = None
                break
            for event in response.get("events", []):
                print("changed:", decode(event["kv"]["key"]), flush=True)
                revision = int(event["kv"]["mod_revision"])
    except EtcdError as error:
        print("retrying:", error, flush=True)
    time.sleep(0.1)

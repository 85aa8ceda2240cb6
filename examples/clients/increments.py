"""Increments a counter five times a second. It is correct unless it gets --bug."""

import itertools
import time
import uuid

from gateway import EtcdError, Message, call, chosen_bug, decode, encode

BUG = chosen_bug("double-write")
COUNTER = encode("/counter")
# Holds the number of the last increment that this process has applied.
RECEIPT = encode(f"/receipts/{uuid.uuid4()}")


def call_with_retries(path: str, request: Message) -> Message:
    while True:
        try:
            return call(path, request)
        except EtcdError:
            time.sleep(0.1)


def read(key: str) -> tuple[int, int]:
    """Returns the number in a key, and the key's revision. Both are 0 for a missing key."""
    for pair in call_with_retries("kv/range", {"key": key}).get("kvs", []):
        return int(decode(pair["value"])), int(pair["mod_revision"])
    return 0, 0


def put(key: str, number: int) -> Message:
    return {"request_put": {"key": key, "value": encode(str(number))}}


def increment(number: int) -> None:
    while True:
        value, revision = read(COUNTER)
        transaction = {
            "compare": [{"key": COUNTER, "target": "MOD", "mod_revision": revision}],
            "success": [put(COUNTER, value + 1), put(RECEIPT, number)],
        }
        if BUG == "double-write":
            # After a timeout, the retry fails on the first attempt, which looks like a conflict.
            if call_with_retries("kv/txn", transaction).get("succeeded"):
                return
            continue
        # The receipt is read after the counter. If an earlier attempt is applied between
        # this read and the transaction, the comparison fails.
        if read(RECEIPT)[0] == number:
            return
        try:
            if call("kv/txn", transaction).get("succeeded"):
                return
        except EtcdError as error:
            print("outcome unknown:", error, flush=True)


for number in itertools.count(1):
    increment(number)
    print(f"{number} increments, counter {read(COUNTER)[0]}", flush=True)
    time.sleep(0.2)

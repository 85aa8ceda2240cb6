"""Logs in as root, and watches a key. It is correct unless it gets --bug.

Test it with --setup 'synod user add root:secret && synod auth enable'.
"""

import time

from gateway import EtcdError, call, chosen_bug, credentials, encode, log_in, stream

BUG = chosen_bug("dead-token")
KEY = {"key": encode("/config")}

while True:
    try:
        if not credentials:
            log_in("root", "secret")
        revision = int(call("kv/range", KEY)["header"]["revision"])
        for response in stream("watch", {"create_request": {**KEY, "start_revision": revision + 1}}):
            # A watch with an expired token is canceled. Its stream reports no error.
            if response.get("canceled"):
                raise EtcdError(response.get("cancel_reason"))
            print("events:", len(response.get("events", [])), flush=True)
    except EtcdError as error:
        print("retrying:", error, flush=True)
        if "invalid auth token" in str(error) and BUG != "dead-token":
            credentials.clear()
    time.sleep(0.1)

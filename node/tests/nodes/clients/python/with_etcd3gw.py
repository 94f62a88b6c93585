"""Uses a node through etcd3gw, the JSON client of OpenStack. The argument is the client port."""

import base64
import queue
import sys
from contextlib import ExitStack

import etcd3gw
from etcd3gw.exceptions import Etcd3Exception
from etcd3gw.watch import Watcher

TIMEOUT = 60
VALUES = [b"a" * 40_000, b"b" * 1_000_000, b"small"]

client = etcd3gw.client(host="127.0.0.1", port=int(sys.argv[1]), timeout=TIMEOUT)
client.session.trust_env = False
try:
    client.put("gw/0", "without a login")
    sys.exit("a put without a login has succeeded")
except Etcd3Exception as error:
    assert "user name is empty" in error.detail_text, error.detail_text

login = client.post(client.get_url("/auth/authenticate"), json={"name": "app", "password": "secret"})
client.session.headers["Authorization"] = login["token"]
start = int(login["header"]["revision"]) + 1


def watch(cleanup):
    events = queue.Queue()
    cleanup.callback(Watcher(client, "gw/", events.put, range_end="gw0", start_revision=start, prev_kv=True).stop)
    return events


def expect_history(events):
    assert [events.get(timeout=TIMEOUT)["kv"]["value"] for _ in VALUES] == VALUES
    deletions = [events.get(timeout=TIMEOUT) for _ in VALUES]
    assert [base64.b64decode(event["prev_kv"]["value"]) for event in deletions] == VALUES
    assert events.get(timeout=TIMEOUT)["kv"]["key"] == b"gw/last"


with ExitStack() as cleanup:
    live = watch(cleanup)
    lease = client.lease(ttl=600)
    for number, value in enumerate(VALUES):
        client.put(f"gw/{number}", value, lease=lease)
    assert [value for value, _ in client.get_prefix("gw/")] == VALUES
    assert lease.refresh() > 0
    lease.revoke()
    client.put("gw/last", "")

    expect_history(live)
    expect_history(watch(cleanup))

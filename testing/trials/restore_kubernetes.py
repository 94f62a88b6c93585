"""Rolls back the keyspace of a running Kubernetes API server."""

import json

from restore_nodes import Nodes, require, wait_until
from rig.apiserver import MAPS, ApiServer, config_map, version


def roll_back_kubernetes(cluster: Nodes) -> bool:
    with ApiServer(cluster, ["--authorization-mode=RBAC"]) as server:
        wait_until("the API server is ready", server.is_ready)
        good = {"kept": "good", "changed": "good", "deleted": "good"}
        revision = max(version(server.call("POST", MAPS, config_map(name, value))) for name, value in good.items())
        server.call("DELETE", f"{MAPS}/deleted")
        server.call("POST", MAPS, config_map("added", "mistake"))
        stale = server.call("PUT", f"{MAPS}/changed", config_map("changed", "mistake"))
        cluster.await_archived()
        with server.watch_config_maps(stale) as watch:
            cluster.synod("backup", "rollback", "default", "--revision", str(revision), "--yes")
            held = [require(watch.status == 200 and all(json.loads(line)["type"] == "ERROR" for line in watch), "an open Kubernetes watch ends")]
        wait_until("the API server's cache has the earlier objects", lambda: server.config_maps("?resourceVersion=0") == good)
        listed = server.call("GET", MAPS)
        held.append(require(server.config_maps() == good and version(listed) > version(stale), "lists have the earlier objects, at a higher version"))
        with server.watch_config_maps(stale) as watch:
            held.append(require(json.loads(watch.readline())["object"].get("code") == 410, "a resumed watch must list again"))
        held.append(require(server.attempt("PUT", f"{MAPS}/changed", stale).get("code") == 409, "an update of a discarded version is a conflict"))
        with server.watch_config_maps(listed) as watch:
            server.call("PUT", f"{MAPS}/deleted", server.call("GET", f"{MAPS}/deleted") | {"data": {"value": "new"}})
            server.call("POST", MAPS, config_map("added", "new"))
            server.call("DELETE", f"{MAPS}/kept")
            events = [json.loads(watch.readline())["type"] for _ in range(3)]
        held.append(require(events == ["MODIFIED", "ADDED", "DELETED"], f"a new watch gets the next changes: {events}"))
        wait_until("the API server is ready without a restart", server.is_ready)
    return all(held)

"""Calls etcd's JSON gateway, and other JSON endpoints."""

import base64
import http.client
import json
import ssl
import urllib.request
from pathlib import Path
from typing import Any

Object = dict[str, Any]
# The errors of a request to a server that is down, or rejects it.
UNANSWERED = (OSError, ValueError, http.client.HTTPException)


def encode(data: str | bytes) -> str:
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def decode(text: str) -> str:
    return base64.b64decode(text).decode()


def trust(ca_file: Path) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=ca_file)
    # Python 3.13 sets this flag by default, and earlier versions do not.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def fetch(url: str | urllib.request.Request, body: bytes | None = None, timeout: float = 2) -> Any:
    with urllib.request.urlopen(url, body, timeout=timeout) as response:
        return json.load(response)


def call(url: str, method: str, request: Object, host: str | None = None, timeout: float = 5) -> Any:
    """Calls a method such as `kv/put` at a client URL. `host` selects the keyspace."""
    post = urllib.request.Request(f"{url}/v3/{method}", headers={"Host": host} if host else {})
    return fetch(post, json.dumps(request).encode(), timeout)

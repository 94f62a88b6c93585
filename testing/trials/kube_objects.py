"""Keys and values like those of Kubernetes."""

import random

from kube_client import put_op

PODS, LEASES, EVENTS, SECRETS = b"/registry/pods/", b"/registry/leases/", b"/registry/events/", b"/registry/secrets/"
POD_BYTES, LEASE_BYTES, EVENT_BYTES = 3000, 500, 700
NAMESPACES = 50


def generate_text() -> bytes:
    """Alternates recurring field names with random identifiers, so that values compress to about a half."""
    source = random.Random(1)
    names = [f'"f:{source.randbytes(8).hex()}":{{}},' for _ in range(24)]
    return "".join(source.choice(names) + source.randbytes(4).hex() for _ in range(150_000)).encode()


TEXT = generate_text()
# Every run seeds it anew.
RANDOM = random.Random()


def value(size: int) -> bytes:
    start = RANDOM.randrange(len(TEXT) - size)
    return TEXT[start : start + size]


def namespace(resource: bytes, number: int) -> bytes:
    return b"%bteam-%02d/" % (resource, number % NAMESPACES)


def name(number: int) -> bytes:
    """Begins with a hash, so that objects are not created in the order of their keys."""
    return b"web-%08x-%d" % (number * 2654435761 & 0xFFFFFFFF, number)


def key(resource: bytes, number: int) -> bytes:
    return namespace(resource, number) + name(number)


def varied_pod_bytes(number: int) -> int:
    """Returns a size between 2 and 10 kB."""
    return 2000 + number * 7919 % 8001


def put_object(resource: bytes, number: int, size: int, lease: int = 0) -> bytes:
    return put_op(key(resource, number), value(size), lease)


def put_pod(number: int) -> bytes:
    return put_object(PODS, number, POD_BYTES)

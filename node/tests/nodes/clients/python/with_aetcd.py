"""Uses a node through aetcd, a gRPC client that logs in once and repeats nothing. The argument is the client port."""

import asyncio
import sys

import aetcd

TIMEOUT = 60
VALUES = [b"a" * 40_000, b"b" * 1_000_000, b"small"]


def connect(**login):
    return aetcd.Client(host="127.0.0.1", port=int(sys.argv[1]), options={"grpc.enable_http_proxy": 0}, **login)


async def expect_history(watch):
    events = aiter(watch)
    assert [(await anext(events)).kv.value for _ in VALUES] == VALUES
    assert [(await anext(events)).prev_kv.value for _ in VALUES] == VALUES
    assert (await anext(events)).kv.key == b"aio/last"


async def main():
    async with connect() as anonymous:
        try:
            await anonymous.put(b"aio/0", b"without a login")
            sys.exit("a put without a login has succeeded")
        except aetcd.ClientError as error:
            assert "user name is empty" in str(error), error

    async with connect(username="app", password="secret") as client:
        live = await client.watch_prefix(b"aio/", prev_kv=True)
        lease = await client.lease(600)
        puts = [await client.put(b"aio/%d" % number, value, lease=lease) for number, value in enumerate(VALUES)]
        assert [kv.value for kv in await client.get_prefix(b"aio/")] == VALUES
        assert (await lease.refresh()).TTL > 0
        await lease.revoke()
        await client.put(b"aio/last", b"")

        await expect_history(live)
        start = puts[0].header.revision
        await expect_history(await client.watch_prefix(b"aio/", start_revision=start, prev_kv=True))


asyncio.run(asyncio.wait_for(main(), TIMEOUT))

"""Tries to take a free lock, and prints "taken", "refused" or the error. Arguments: the library, and the ports."""

import asyncio
import sys
import uuid

import glide
import pottery
import redis
import redlock

KEY = str(uuid.uuid4())
LIBRARY, PORTS = sys.argv[1], [int(port) for port in sys.argv[2:]]


async def with_glide():
    addresses = [glide.NodeAddress("127.0.0.1", port) for port in PORTS]
    client = await glide.GlideClient.create(glide.GlideClientConfiguration(addresses, request_timeout=3000))
    return await client.set(KEY, "token", conditional_set=glide.ConditionalChange.ONLY_IF_DOES_NOT_EXIST)


def take():
    if LIBRARY == "glide":
        return asyncio.run(with_glide())
    servers = [redis.Redis("127.0.0.1", port) for port in PORTS]
    if LIBRARY == "pottery":
        return pottery.Redlock(key=KEY, masters=servers).acquire(blocking=False)
    return redlock.Redlock(servers).lock(KEY, 30_000)


try:
    print("taken" if take() else "refused")
except glide.GlideError as error:
    print(error)

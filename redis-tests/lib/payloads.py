"""Payloads of DUMP that no server at hand would write."""

from functools import reduce

# The checksum is CRC-64 with the polynomial of Jones. This is its value for each byte.
CHECKSUMS = [reduce(lambda crc, _: crc >> 1 ^ 0x95AC9329AC4BC9B5 * (crc & 1), range(8), byte) for byte in range(256)]


def sealed(data, version):
    """Appends the RDB version and the checksum."""
    data += version.to_bytes(2, "little")
    checksum = 0
    for byte in data:
        checksum = checksum >> 8 ^ CHECKSUMS[checksum & 255 ^ byte]
    return data + checksum.to_bytes(8, "little")

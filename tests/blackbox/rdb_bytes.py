"""Parts of RDB files and DUMP payloads, for the formats that no installed server writes."""

import struct


def crc_of_byte(crc: int) -> int:
    for _ in range(8):
        crc = crc >> 1 ^ (0x95AC9329AC4BC9B5 if crc & 1 else 0)
    return crc


CRCS = [crc_of_byte(byte) for byte in range(256)]


def sealed(body: bytes, version: int = 9) -> bytes:
    body, crc = body + struct.pack("<H", version), 0
    for byte in body:
        crc = crc >> 8 ^ CRCS[(crc ^ byte) & 255]
    return body + struct.pack("<Q", crc)


def length(number: int) -> bytes:
    return bytes([number]) if number < 64 else b"\x80" + struct.pack(">I", number)


def string(data: bytes) -> bytes:
    return length(len(data)) + data


def repeated(size: int) -> bytes:
    """A compressed string of so many equal bytes."""
    whole, rest = divmod(size - 1, 264)
    compressed = b"\0x" + b"\xe0\xff\0" * whole + b"\0x" * rest
    return b"\xc3" + length(len(compressed)) + length(size) + compressed


def listpack(*entries: bytes, count: int | None = None) -> bytes:
    body = b"".join(entry + bytes([len(entry)]) for entry in entries)
    return string(struct.pack("<IH", len(body) + 7, count or len(entries)) + body + b"\xff")

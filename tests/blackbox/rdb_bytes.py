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
    if 64 <= number < 1 << 14:
        return struct.pack(">H", 0x4000 | number)
    if number >= 1 << 32:
        return b"\x81" + struct.pack(">Q", number)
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


def dump(*records: bytes, version: int = 15) -> bytes:
    return b"REDIS%04d" % version + b"".join(records) + b"\xff" + bytes(8)


def key(name: str, kind: int, value: bytes) -> bytes:
    return bytes([kind]) + string(name.encode()) + value


def module_id(name: str, version: int) -> bytes:
    number = 0
    for letter in name:
        number = number * 64 + "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_".index(letter)
    return b"\x81" + (number * 1024 + version).to_bytes(8, "big")

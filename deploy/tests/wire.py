"""Decodes Helm's release Secrets, which its client sends as Protocol Buffers. It accepts JSON responses."""

import base64


def read_varint(data: bytes, offset: int) -> tuple[int, int]:
    value = shift = 0
    while True:
        byte = data[offset]
        value |= (byte & 0x7F) << shift
        shift += 7
        offset += 1
        if byte < 0x80:
            return value, offset


def parse_fields(data: bytes) -> dict[int, list[bytes]]:
    """Returns the length-delimited fields by field number, and skips varint fields."""
    values: dict[int, list[bytes]] = {}
    offset = 0
    while offset < len(data):
        tag, offset = read_varint(data, offset)
        if tag & 7 == 0:
            _, offset = read_varint(data, offset)
            continue
        assert tag & 7 == 2, f"wire type {tag & 7}"
        length, offset = read_varint(data, offset)
        values.setdefault(tag >> 3, []).append(data[offset : offset + length])
        offset += length
    return values


def parse_map(entries: list[bytes]) -> dict[str, bytes]:
    return {entry[1][0].decode(): entry.get(2, [b""])[0] for entry in map(parse_fields, entries)}


def secret(message: bytes) -> dict:
    """Decodes a Secret in Kubernetes' envelope."""
    envelope = parse_fields(message.removeprefix(b"k8s\0"))
    kind = parse_fields(envelope[1][0])
    assert [kind[1][0], kind[2][0]] == [b"v1", b"Secret"]
    secret_fields = parse_fields(envelope[2][0])
    metadata = parse_fields(secret_fields[1][0])
    labels = {name: value.decode() for name, value in parse_map(metadata.get(11, [])).items()}
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "type": secret_fields[3][0].decode(),
        "metadata": {"name": metadata[1][0].decode(), "labels": labels},
        "data": {name: base64.b64encode(value).decode() for name, value in parse_map(secret_fields.get(2, [])).items()},
    }

"""Generates the REST API reference from a server's OpenAPI document."""

import json
import tempfile
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path

from pages import JsonObject, link, prose, table
from program import free_addresses, server


def openapi() -> JsonObject:
    grpc, http = free_addresses(2)
    with tempfile.TemporaryDirectory() as data, server(Path(data), grpc, http):
        connection = HTTPConnection(http, timeout=60)
        connection.request("GET", "/v1/openapi.json")
        document: JsonObject = json.load(connection.getresponse())
        return document


def format_type(schema: JsonObject) -> str:
    match schema:
        case {"$ref": path}:
            return link(path.rpartition("/")[2])
        case {"anyOf": choices} | {"oneOf": choices}:
            return " or ".join(format_type(choice) for choice in choices)
        case {"enum": values}:
            return " or ".join(f"`{value}`" for value in values)
        case {"items": item}:
            return f"list of {format_type(item)}"
        case {"properties": fields}:
            return "{" + ", ".join(f"`{name}`: {format_type(field)}" for name, field in fields.items()) + "}"
        case {"additionalProperties": dict(value)}:
            return f"map to {format_type(value)}"
        case {"contentEncoding": name} | {"format": name} | {"type": str(name)}:
            return str(name)
    raise ValueError(f"unknown kind of schema: {schema}")


def description(item: JsonObject) -> str:
    return prose(item.get("description", ""))


def field_table(schema: JsonObject) -> str:
    def format_name(name: str) -> str:
        return f"`{name}`" + (" (required)" if name in schema.get("required", []) else "")

    rows = [[format_name(name), format_type(field), description(field)] for name, field in schema["properties"].items()]
    return table(["field", "type", "meaning"], rows)


def bodies(title: str, body: JsonObject) -> Iterator[str]:
    """Yields one paragraph for each media type of a request or response body."""
    for media_type, content in body.get("content", {}).items():
        schema = content.get("schema", {"format": "binary"})
        yield f"**{title}** as `{media_type}`: " + (
            f"\n\n{field_table(schema)}" if schema.get("properties") else format_type(schema)
        )


def route(method: str, path: str, operation: JsonObject) -> Iterator[str]:
    yield f"### {operation['operationId']}"
    yield f"```text\n{method.upper()} {path}\n```"
    yield description(operation)
    parameters = [parameter for parameter in operation.get("parameters", []) if parameter["in"] != "path"]
    rows = [
        [f"`{parameter['name']}`", parameter["in"], format_type(parameter["schema"]), description(parameter["schema"])]
        for parameter in parameters
    ]
    yield table(["parameter", "in", "type", "meaning"], rows)
    yield from bodies("Request", operation.get("requestBody", {}))
    yield from bodies("Response", operation["responses"]["200"])


def paragraphs() -> Iterator[str]:
    document = openapi()
    yield "## Routes"
    yield f"A failed request returns an {link('Error')}."
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            yield from route(method, path, operation)
    yield "## Types"
    for name, schema in document["components"]["schemas"].items():
        yield f"### {name}"
        yield description(schema)
        yield field_table(schema) if "properties" in schema else format_type(schema)

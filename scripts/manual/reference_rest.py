"""Makes the reference of the REST API from a server's OpenAPI document."""

import json
import tempfile
from http.client import HTTPConnection

from pages import link, prose, table
from program import free_addresses, server


def openapi():
    grpc, shard, http = free_addresses(3)
    with tempfile.TemporaryDirectory() as data, server(data, grpc, shard, http):
        connection = HTTPConnection(http, timeout=60)
        connection.request("GET", "/v1/openapi.json")
        return json.load(connection.getresponse())


def type_of(schema):
    match schema:
        case {"$ref": path}:
            return link(path.rpartition("/")[2])
        case {"anyOf": choices} | {"oneOf": choices}:
            return " or ".join(type_of(choice) for choice in choices)
        case {"enum": values}:
            return " or ".join(f"`{value}`" for value in values)
        case {"items": item}:
            return f"list of {type_of(item)}"
        case {"properties": fields}:
            return "{" + ", ".join(f"`{name}`: {type_of(field)}" for name, field in fields.items()) + "}"
        case {"additionalProperties": dict(value)}:
            return f"map to {type_of(value)}"
        case {"contentEncoding": name} | {"format": name} | {"type": str(name)}:
            return name
    raise ValueError(f"unknown kind of schema: {schema}")


def about(described):
    return prose(described.get("description", ""))


def fields_of(schema):
    name_of = lambda name: f"`{name}`" + (" (required)" if name in schema.get("required", []) else "")
    rows = [[name_of(name), type_of(field), about(field)] for name, field in schema["properties"].items()]
    return table(["field", "type", "meaning"], rows)


def bodies(title, body):
    for media_type, content in body.get("content", {}).items():
        schema = content.get("schema", {"format": "binary"})
        yield f"**{title}** as `{media_type}`: " + (f"\n\n{fields_of(schema)}" if schema.get("properties") else type_of(schema))


def route(method, path, operation):
    yield f"### {operation['operationId']}"
    yield f"```text\n{method.upper()} {path}\n```"
    yield about(operation)
    parameters = [each for each in operation.get("parameters", []) if each["in"] != "path"]
    rows = [[f"`{each['name']}`", each["in"], type_of(each["schema"]), about(each["schema"])] for each in parameters]
    yield table(["parameter", "in", "type", "meaning"], rows)
    yield from bodies("Request", operation.get("requestBody", {}))
    yield from bodies("Answer", operation["responses"]["200"])


def paragraphs(document):
    yield "## Routes"
    yield f"A route that fails answers with an {link('Error')}."
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            yield from route(method, path, operation)
    yield "## Types"
    for name, schema in document["components"]["schemas"].items():
        yield f"### {name}"
        yield about(schema)
        yield fields_of(schema) if "properties" in schema else type_of(schema)

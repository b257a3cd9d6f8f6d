"""Generates the gRPC API reference from buf's JSON descriptors."""

import json
import os
import subprocess
import textwrap
from collections.abc import Iterator

from pages import ROOT, JsonObject, link, prose, table

PACKAGE = ".omma.v1."
# Field numbers in descriptor.proto, which make up the source path of a comment.
FILE_FIELD_NUMBERS = {"messageType": 4, "enumType": 5, "service": 6}
NESTED_FIELD_NUMBERS = {"field": 2, "value": 2, "method": 2, "nestedType": 3, "enumType": 4}


def attach_comments(descriptor: JsonObject, comments: dict[tuple[int, ...], str], path: tuple[int, ...] = ()) -> None:
    descriptor["comment"] = textwrap.dedent(comments.get(path, ""))
    for key, number in (NESTED_FIELD_NUMBERS if path else FILE_FIELD_NUMBERS).items():
        for index, child in enumerate(descriptor.get(key, [])):
            attach_comments(child, comments, (*path, number, index))


def types_in(descriptor: JsonObject, prefix: str = "") -> Iterator[tuple[str, JsonObject]]:
    """Yields all messages and enums, with their names relative to the package."""
    for key in ("messageType", "nestedType", "enumType"):
        for child in descriptor.get(key, []):
            yield prefix + child["name"], child
            yield from types_in(child, f"{prefix}{child['name']}.")


def is_map_entry(message: JsonObject) -> bool:
    return bool(message.get("options", {}).get("mapEntry"))


def type_link(name: str) -> str:
    return link(name.removeprefix(PACKAGE)) if name.startswith(PACKAGE) else name.removeprefix(".")


def format_type(field: JsonObject, types: dict[str, JsonObject]) -> str:
    name = field.get("typeName") or field["type"].removeprefix("TYPE_").lower()
    if is_map_entry(entry := types.get(name.removeprefix(PACKAGE), {})):
        return "map from " + " to ".join(format_type(part, types) for part in entry["field"])
    if field["label"] == "LABEL_REPEATED":
        return f"repeated {type_link(name)}"
    return f"optional {type_link(name)}" if field.get("proto3Optional") else type_link(name)


def field_row(field: JsonObject, message: JsonObject, types: dict[str, JsonObject]) -> list[str]:
    meaning = prose(field["comment"])
    if "oneofIndex" in field and not field.get("proto3Optional"):
        meaning = f"*One of `{message['oneofDecl'][field['oneofIndex']]['name']}`.* {meaning}"
    return [f"`{field['name']}`", format_type(field, types), meaning]


def method_definition(method: JsonObject) -> str:
    request = ("stream of " if method.get("clientStreaming") else "") + type_link(method["inputType"])
    response = ("stream of " if method.get("serverStreaming") else "") + type_link(method["outputType"])
    return f"- **`{method['name']}`**: {request} → {response}\n\n  {prose(method['comment'])}"


def paragraphs() -> Iterator[str]:
    command = [
        os.environ["BUF"],
        "build",
        "proto",
        "--exclude-imports",
        "--path",
        "proto/omma/v1",
        "--output",
        "-#format=json",
    ]
    descriptors = json.loads(subprocess.check_output(command, cwd=ROOT))
    types: dict[str, JsonObject] = {}
    for file in descriptors["file"]:
        locations = file["sourceCodeInfo"]["location"]
        attach_comments(
            file,
            {
                tuple(location["path"]): location["leadingComments"]
                for location in locations
                if "leadingComments" in location
            },
        )
        types.update(types_in(file))
        for service in file.get("service", []):
            yield f"## {service['name']}"
            yield service["comment"]
            yield from map(method_definition, service["method"])
    yield "## Messages and enums"
    for name, descriptor in sorted(types.items()):
        if not is_map_entry(descriptor):
            yield f"### {name}"
            yield descriptor["comment"]
            yield table(
                ["field", "type", "meaning"],
                [field_row(field, descriptor, types) for field in descriptor.get("field", [])],
            )
            yield table(
                ["value", "meaning"],
                [[f"`{value['name']}`", prose(value["comment"])] for value in descriptor.get("value", [])],
            )

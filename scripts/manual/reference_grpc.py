"""Makes the reference of the gRPC API from its descriptors, as buf writes them in JSON."""

import textwrap

from pages import link, prose, table

PACKAGE = ".omma.v1."
# A comment names its place by the numbers of these fields in descriptor.proto.
OF_FILE = {"messageType": 4, "enumType": 5, "service": 6}
OF_OTHERS = {"field": 2, "value": 2, "method": 2, "nestedType": 3, "enumType": 4}


def attach_comments(descriptor, comments, path=()):
    descriptor["comment"] = textwrap.dedent(comments.get(path, ""))
    for key, number in (OF_OTHERS if path else OF_FILE).items():
        for index, child in enumerate(descriptor.get(key, [])):
            attach_comments(child, comments, (*path, number, index))


def types_in(descriptor, prefix=""):
    """All messages and enums, with their names in the package."""
    for key in ("messageType", "nestedType", "enumType"):
        for child in descriptor.get(key, []):
            yield prefix + child["name"], child
            yield from types_in(child, f"{prefix}{child['name']}.")


def is_map_entry(message):
    return message.get("options", {}).get("mapEntry", False)


def named(name):
    return link(name.removeprefix(PACKAGE)) if name.startswith(PACKAGE) else name.removeprefix(".")


def type_of(field, types):
    name = field.get("typeName") or field["type"].removeprefix("TYPE_").lower()
    if is_map_entry(entry := types.get(name.removeprefix(PACKAGE), {})):
        return "map from " + " to ".join(type_of(part, types) for part in entry["field"])
    if field["label"] == "LABEL_REPEATED":
        return f"repeated {named(name)}"
    return f"optional {named(name)}" if field.get("proto3Optional") else named(name)


def field_row(field, message, types):
    meaning = prose(field["comment"])
    if "oneofIndex" in field and not field.get("proto3Optional"):
        meaning = f"*One of `{message['oneofDecl'][field['oneofIndex']]['name']}`.* {meaning}"
    return [f"`{field['name']}`", type_of(field, types), meaning]


def method_definition(method):
    request = ("stream of " if method.get("clientStreaming") else "") + named(method["inputType"])
    answer = ("stream of " if method.get("serverStreaming") else "") + named(method["outputType"])
    return f"`{method['name']}`\n: {request} → {answer}\n\n  {prose(method['comment'])}"


def paragraphs(descriptors):
    types = {}
    for file in descriptors["file"]:
        places = file["sourceCodeInfo"]["location"]
        attach_comments(file, {tuple(place["path"]): place["leadingComments"] for place in places if "leadingComments" in place})
        types.update(types_in(file))
        for service in file.get("service", []):
            yield f"## {service['name']}"
            yield service["comment"]
            yield from map(method_definition, service["method"])
    yield "## Messages and enums"
    for name, each in sorted(types.items()):
        if not is_map_entry(each):
            yield f"### {name}"
            yield each["comment"]
            yield table(["field", "type", "meaning"], [field_row(field, each, types) for field in each.get("field", [])])
            yield table(["value", "meaning"], [[f"`{value['name']}`", prose(value["comment"])] for value in each.get("value", [])])

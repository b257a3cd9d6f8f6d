"""The driver for the scenarios in integration-tests/tests/cluster/clients. Reads and writes one JSON object per line."""

import json
import os
import sys
from itertools import islice
from typing import Any

import omma


def content(spec: dict[str, Any]) -> Any:
    return spec.get("file") or spec["embedding"]


def search(images: omma.Collection, command: dict[str, Any]) -> list[str]:
    filter = omma.where(command.get("filter"), **command.get("parameters", {}))
    ids = []
    after = ""
    for _ in range(command["pages"]):
        hits = images.search(content(command), k=command["k"], filter=filter, after=after)
        ids += [hit.id for hit in hits]
        if not (after := hits.next_page):
            break
    return ids


def execute(db: omma.Client, command: dict[str, Any]) -> dict[str, Any]:
    images = db.collection(command["collection"])
    match command:
        case {"op": "create"}:
            db.collection(images.name, create=True, dimension=command.get("dimension"), vector_space="scenarios")
            return {}
        case {"op": "upsert", "image": image}:
            parts = (image["id"], content(image), image.get("attributes"))
            return {"effect": images.upsert_if(None, *parts) if command.get("if_absent") else images.upsert(*parts)}
        case {"op": "upload"}:
            report = images.ingest((entry["id"], content(entry), entry.get("attributes")) for entry in command["images"])
            if report.failed:
                return {"error": report.failed[0].reason, "message": report.failed[0].message}
            return {"created": report.created, "count": report.processed}
        case {"op": "get", "id": id}:
            stored = images.get(id)
            return {"attributes": stored.attributes, "etag": stored.etag}
        case {"op": "update", "id": id}:
            options = {name: command[name] for name in ("remove", "if_match") if command.get(name)}
            images.update_attributes(id, command.get("set"), **options)
            return {}
        case {"op": "delete", "ids": ids}:
            return {"deleted_count": images.delete(ids)}
        case {"op": "search"}:
            return {"ids": search(images, command)}
        case {"op": "list", "page_size": size}:
            return {"ids": [entry.id for entry in images.list(page_size=size)]}
        case {"op": "events", "subscription": name, "cursor": cursor, "count": count}:
            events = [*islice(images.subscriptions.events(name, cursor), count)]
            return {"ids": [event.image_id for event in events], "cursor": events[-1].cursor}
    raise ValueError(f"unknown command: {command}")


if __name__ == "__main__":
    client = omma.connect(f"https://{os.environ['OMMA_ADDRESS']}", timeout=120)
    for line in sys.stdin:
        try:
            result = execute(client, json.loads(line))
        except omma.OmmaError as error:
            result = {"error": error.reason, "message": str(error)}
        print(json.dumps(result), flush=True)

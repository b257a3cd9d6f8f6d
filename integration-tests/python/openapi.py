"""Checks the OpenAPI document of the REST API with two third-party tools.

Usage: openapi.py OMMA IMAGE. Needs openapi-python-client and schemathesis, in the environment of this Python.

A generated client stores, searches and lists. Then schemathesis looks for responses that contradict the document.
"""

import os
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

TOOLS = Path(sys.executable).parent
CHECKS = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance"
# These operations would destroy the state that the others need. schemathesis cannot generate an ingest stream, and
# an event stream never ends.
EXCLUDED_OPERATIONS = "DeleteCollection|DeleteImage|SetGroupCount|SetReplicationFactor|IngestImages|FollowEvents"
# Use existing names, so that most requests succeed.
CONFIG = '[parameters]\n"path.collection" = "photos"\n"path.id" = "a.jpg"\n"path.alias" = "live"\n'


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def use_generated_client(url: str, image_path: Path) -> None:
    generate = ["generate", "--url", f"{url}/v1/openapi.json", "--meta", "none", "--output-path", "generated"]
    subprocess.run([TOOLS / "openapi-python-client", *generate], check=True, stdout=subprocess.DEVNULL)
    sys.path.insert(0, os.getcwd())
    from generated import Client, models, types
    from generated.api.collection import create_collection, set_alias
    from generated.api.image import list_images, upsert_image
    from generated.api.search import search

    client = Client(base_url=url)
    collection = create_collection.sync(
        "photos", client=client, body=models.CreateCollectionBody(quantization=models.Quantization.I8)
    )
    assert collection.quantization == "i8", collection

    set_alias.sync("live", client=client, body=models.SetAliasBody(collection="photos"))
    result = upsert_image.sync("photos", "a.jpg", client=client, body=types.File(image_path.read_bytes()))
    assert result.effect == "created", result

    [image] = list_images.sync("live", client=client, include_embeddings=True).images
    [embedding] = image.embeddings.to_dict().values()
    copy = models.NewImage.from_dict({"embedding": embedding, "attributes": {"price": 5, "tags": ["x"]}})
    upsert_image.sync("photos", "b.jpg", client=client, body=copy)
    query = models.Query(image_id="a.jpg", filter_="price < 10", include_attributes=True)
    [hit] = search.sync("photos", client=client, body=query).hits
    assert (hit.id, hit.attributes["price"]) == ("b.jpg", 5) and hit.score > 0.99, hit

    print("The generated client stores, searches and lists.")


def main() -> None:
    omma, image_path = (Path(argument).resolve() for argument in sys.argv[1:])
    http = free_address()
    ports = ["--http", http, "--listen", free_address()]
    serve = [omma, "serve", "--data", "data", "--log", "warn", "--exit-on-stdin-eof", *ports]

    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        with subprocess.Popen(serve, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
            assert server.stdout.readline(), "the server did not start"
            use_generated_client(f"http://{http}", image_path)
            Path("schemathesis.toml").write_text(CONFIG)
            options = [
                "--checks",
                CHECKS,
                "--exclude-operation-id-regex",
                f"^({EXCLUDED_OPERATIONS})$",
                "--max-examples",
                "50",
            ]
            subprocess.run([TOOLS / "schemathesis", "run", f"http://{http}/v1/openapi.json", *options], check=True)


if __name__ == "__main__":
    main()

"""Checks the OpenAPI document of the REST API with two outside tools.

Usage: openapi.py OMMA PICTURE. Needs openapi-python-client and schemathesis, in the environment of this Python.

A generated client stores, searches and lists. Then schemathesis looks for answers that contradict the document.
"""

import os
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

TOOLS = Path(sys.executable).parent
CHECKS = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance"
# These would take away what the others need. schemathesis cannot write the lines of an ingest.
LEFT_OUT = "DeleteCollection|DeleteImage|SetGroupCount|IngestImages"
# Names that exist, so that most answers are no errors.
CONFIG = '[parameters]\n"path.collection" = "photos"\n"path.id" = "a.jpg"\n"path.alias" = "live"\n'


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def use_generated_client(url: str, picture: Path) -> None:
    generate = ["generate", "--url", f"{url}/v1/openapi.json", "--meta", "none", "--output-path", "generated"]
    subprocess.run([TOOLS / "openapi-python-client", *generate], check=True, stdout=subprocess.DEVNULL)
    sys.path.insert(0, os.getcwd())
    from generated import Client, models, types
    from generated.api.collection import create_collection, set_alias
    from generated.api.image import list_images, upsert_image
    from generated.api.search import search

    client = Client(base_url=url)
    made = create_collection.sync("photos", client=client, body=models.CreateCollectionBody(quantization=models.Quantization.I8))
    assert made.quantization == "i8", made
    set_alias.sync("live", client=client, body=models.SetAliasBody(collection="photos"))
    stored = upsert_image.sync("photos", "a.jpg", client=client, body=types.File(picture.read_bytes()))
    assert stored.effect == "created", stored
    [image] = list_images.sync("live", client=client, include_embeddings=True).images
    [embedding] = image.embeddings.to_dict().values()
    copy = models.NewImage.from_dict({"embedding": embedding, "attributes": {"price": 5, "tags": ["x"]}})
    upsert_image.sync("photos", "b.jpg", client=client, body=copy)
    query = models.Query(image_id="a.jpg", filter_="price < 10", include_attributes=True)
    [hit] = search.sync("photos", client=client, body=query).hits
    assert (hit.id, hit.attributes["price"]) == ("b.jpg", 5) and hit.score > 0.99, hit
    print("The generated client stores, searches and lists.")


def main() -> None:
    omma, picture = (Path(argument).resolve() for argument in sys.argv[1:])
    http = free_address()
    ports = ["--http", http, "--listen", free_address(), "--shard-listen", free_address()]
    serve = [omma, "serve", "--data", "data", "--log", "warn", "--exit-on-stdin-eof", *ports]
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        with subprocess.Popen(serve, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
            assert server.stdout.readline(), "the server did not start"
            use_generated_client(f"http://{http}", picture)
            Path("schemathesis.toml").write_text(CONFIG)
            options = ["--checks", CHECKS, "--exclude-operation-id-regex", f"^({LEFT_OUT})$", "--max-examples", "50"]
            subprocess.run([TOOLS / "schemathesis", "run", f"http://{http}/v1/openapi.json", *options], check=True)


if __name__ == "__main__":
    main()

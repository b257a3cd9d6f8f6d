"""A mirror of the model hub, with the models that `omma model get` has fetched. Usage: hub.py MODELS CERTIFICATE KEY"""

import http.server
import json
import pathlib
import ssl
import sys

# Both maps are keyed by URL path.
files: dict[str, pathlib.Path] = {}
listings: dict[str, bytes] = {}
for path in pathlib.Path(sys.argv[1]).glob("*/*/omma-model.json"):
    record = json.loads(path.read_text())
    folder = path.parent
    repository = record["repository"]
    commit = record["revision"]
    files |= {f"/{repository}/resolve/{commit}/{name}": folder / name for name in record["files"]}
    # The format of Hugging Face's file listing. `oid` is the file's digest without its "algorithm:" prefix.
    listing = [
        {"type": "file", "path": name, "oid": digest.partition(":")[2], "size": (folder / name).stat().st_size}
        for name, digest in record["files"].items()
    ]
    listings[f"/api/models/{repository}/tree/{commit}"] = json.dumps(listing).encode()


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if self.path in files:
            self.send_ok_headers(files[self.path].stat().st_size)
            with files[self.path].open("rb") as file:
                self.connection.sendfile(file)
        elif self.path in listings:
            self.send_ok_headers(len(listings[self.path]))
            self.wfile.write(listings[self.path])
        else:
            self.send_error(404)

    def send_ok_headers(self, length: int) -> None:
        self.send_response(200)
        self.send_header("Content-Length", str(length))
        self.end_headers()


tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(*sys.argv[2:])
server = http.server.ThreadingHTTPServer(("", 443), Handler)
server.socket = tls.wrap_socket(server.socket, server_side=True)
server.serve_forever()

"""A mirror of the model hub with one model that `omma model get` has fetched. Usage: hub.py FOLDER CERTIFICATE KEY"""

import http.server
import json
import pathlib
import ssl
import sys

folder = pathlib.Path(sys.argv[1])
record = json.loads((folder / "omma-model.json").read_text())
repository, commit = record["repository"], record["revision"]
listing = [
    {"type": "file", "path": name, "oid": digest.partition(":")[2], "size": (folder / name).stat().st_size}
    for name, digest in record["files"].items()
]
answers = {f"/{repository}/resolve/{commit}/{name}": (folder / name).read_bytes() for name in record["files"]}
answers[f"/api/models/{repository}/tree/{commit}"] = json.dumps(listing).encode()


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        body = answers.get(self.path, b"")
        self.send_response(200 if body else 404)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(*sys.argv[2:])
server = http.server.ThreadingHTTPServer(("", 443), Handler)
server.socket = tls.wrap_socket(server.socket, server_side=True)
server.serve_forever()

"""A read-only MCP server that lets an assistant search a running Omma server, over standard input and output. Set
OMMA_API_KEY and OMMA_CA if the server needs an API key or a custom certificate authority.
"""

import argparse
import sys
from importlib.util import find_spec
from pathlib import Path

import omma


def main() -> None:
    """Serves until the input ends."""
    parser = argparse.ArgumentParser(prog="python -m omma.mcp", description=__doc__)
    parser.add_argument("--endpoint", metavar="URL", help="the server; default: OMMA_ENDPOINT, or localhost:7700")
    parser.add_argument("--image-dir", metavar="FOLDER", type=Path, help="allow files in this folder as query images")
    arguments = parser.parse_args()
    folder = arguments.image_dir and arguments.image_dir.expanduser().resolve()
    if folder and not folder.is_dir():
        parser.error(f"{folder} is not a folder")
    if not find_spec("mcp"):
        sys.exit("the MCP server needs its SDK: pip install 'omma[mcp]'")

    from omma.mcp._server import create_server

    try:
        # The connection is lazy, so the assistant may start before the server.
        db = omma.connect(arguments.endpoint)
    except omma.OmmaError as error:
        parser.error(str(error))
    create_server(db, folder).run()


if __name__ == "__main__":
    main()

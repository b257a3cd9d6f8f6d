"""Lets an assistant search the collections of a running Omma server. Speaks MCP on standard input and output. It only reads.
OMMA_API_KEY and OMMA_CA have the key and the certificate authorities, if the server needs them.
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
    parser.add_argument("--pictures", metavar="FOLDER", type=Path, help="let the assistant search by the files below it")
    arguments = parser.parse_args()
    folder = arguments.pictures and arguments.pictures.expanduser().resolve()
    if folder and not folder.is_dir():
        parser.error(f"{folder} is no folder")
    if not find_spec("mcp"):
        sys.exit("the MCP server needs its SDK: pip install 'omma[mcp]'")
    from omma.mcp._server import create_server

    try:
        # This makes no call, so the assistant may start before the server.
        db = omma.connect(arguments.endpoint)
    except omma.OmmaError as error:
        parser.error(str(error))
    create_server(db, folder).run()


if __name__ == "__main__":
    main()

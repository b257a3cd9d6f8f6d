"""Lists the interfaces, and connects them to a server."""

import shutil
import sys
from collections.abc import Callable
from pathlib import Path

from ..node import Node
from ..settings import Settings
from .base import Interface
from .command_line import CommandLine
from .drivers import TYPESCRIPT_DRIVER, Driver, build_go_driver, build_typescript_client
from .grpc_api import GrpcApi
from .python_client import PythonClient
from .rest_api import RestApi


def go_driver(settings: Settings) -> Path:
    return settings.cache / "go-driver"


INTERFACES: dict[str, Callable[[Settings, Node], Interface]] = {
    "grpc": lambda _, node: GrpcApi(node.address),
    "rest": lambda _, node: RestApi(node.http_address),
    "cli": lambda settings, node: CommandLine(node.release.binary, node.address, settings.scratch),
    "python": lambda _, node: PythonClient(node.address),
    "go": lambda settings, node: Driver(go_driver(settings), f"http://{node.address}"),
    "typescript": lambda _, node: Driver("node", TYPESCRIPT_DRIVER, f"http://{node.http_address}"),
}


def build_clients(settings: Settings) -> None:
    """Compiles the selected clients from this clone."""
    if "go" in settings.interfaces:
        build_go_driver(go_driver(settings))
    if "typescript" in settings.interfaces:
        if not shutil.which("npm"):
            sys.exit("the TypeScript client needs npm: install it, or choose other --interfaces")
        build_typescript_client()

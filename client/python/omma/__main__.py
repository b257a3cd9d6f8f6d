"""The commands that are written in Python. The `omma` program forwards them to `python -m omma`."""

import sys
import warnings
from argparse import ArgumentParser, ArgumentTypeError
from collections.abc import Sequence
from typing import Any

from omma._bulk import commands
from omma.errors import DeadlineError, OmmaError, UnavailableError
from omma.migrate._command import add_migrate_command

# The exit codes that `omma --help` documents.
_EXIT_FAILED = 1
_EXIT_UNAVAILABLE = 3
_EXIT_INTERRUPTED = 130


def main(command_line: Sequence[str] | None = None) -> int:
    """Runs a command, and returns its exit code."""
    parser = _create_parser()
    arguments = parser.parse_args(command_line)
    try:
        with warnings.catch_warnings():
            warnings.showwarning = _print_warning
            return int(arguments.run(arguments))
    except ArgumentTypeError as error:
        parser.error(str(error))
    except (OmmaError, ImportError, OSError) as error:
        print(f"omma: {error}", *getattr(error, "__notes__", ()), sep="\n", file=sys.stderr)
        return _EXIT_UNAVAILABLE if isinstance(error, (UnavailableError, DeadlineError)) else _EXIT_FAILED
    except KeyboardInterrupt:
        print("omma: interrupted", file=sys.stderr)
        return _EXIT_INTERRUPTED


def _create_parser() -> ArgumentParser:
    parser = ArgumentParser(prog="omma", description="Moves data into and out of Omma.")
    commands.add_global_arguments(parser)
    parser.set_defaults(endpoint=None, ca=None, api_key=None, json=False, timeout=30.0)

    subparsers = parser.add_subparsers(required=True, metavar="COMMAND")
    commands.add_import_command(subparsers)
    commands.add_export_command(subparsers)
    add_migrate_command(subparsers)
    return parser


def _print_warning(message: Warning | str, *_: Any, **__: Any) -> None:
    print(f"warning: {message}", file=sys.stderr)


if __name__ == "__main__":
    sys.exit(main())

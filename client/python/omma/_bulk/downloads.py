"""Downloads the image files that a table names by URL."""

from __future__ import annotations

import ipaddress
import re
import socket
import time
from functools import cache
from http import HTTPStatus
from http.client import HTTPException, IncompleteRead
from typing import Any, TypeGuard
from urllib.error import HTTPError
from urllib.parse import quote, urlsplit
from urllib.request import HTTPRedirectHandler, OpenerDirector, Request, build_opener

from omma.errors import invalid_argument

_URL = re.compile(r"[a-z][a-z0-9]+://", re.IGNORECASE)
# The characters with a meaning in URLs (RFC 3986), which must not be percent-encoded again.
_RESERVED_CHARACTERS = "%:/?#[]@!$&'()*+,;="
_MAX_FILE_BYTES = 32 << 20
_READ_BYTES = 1 << 16
_SOCKET_TIMEOUT_SECONDS = 15
_BODY_TIMEOUT_SECONDS = 60
_RETRY_DELAYS_SECONDS = (0.5, 2.0)


def is_url(value: object) -> TypeGuard[str]:
    """Returns whether a value is a URL, as opposed to a path or the bytes of a file."""
    return isinstance(value, str) and bool(_URL.match(value))


def download(url: str) -> bytes:
    """Returns a file from a web server or a bucket. Raises InvalidArgumentError if that fails."""
    try:
        content = _get_with_retries(url) if urlsplit(url).scheme in ("http", "https") else _read_object(url)
    except (OSError, HTTPException, ValueError) as error:
        raise invalid_argument(f"cannot download the image: {error}", reason="DOWNLOAD_FAILED") from None
    if len(content) > _MAX_FILE_BYTES:
        raise invalid_argument(f"the image is larger than {_MAX_FILE_BYTES >> 20} MiB", reason="IMAGE_TOO_LARGE")
    return content


def _read_object(url: str) -> bytes:
    from omma._bulk.locations import resolve

    filesystem, path = resolve(url)
    with filesystem.open_input_file(path) as file:
        return bytes(file.read(min(file.size(), _MAX_FILE_BYTES + 1)))


def _get_with_retries(url: str) -> bytes:
    for delay in _RETRY_DELAYS_SECONDS:
        try:
            return _get(url)
        except (OSError, HTTPException) as error:
            if isinstance(error, HTTPError) and not _is_transient(error.code):
                raise
        time.sleep(delay)
    return _get(url)


def _is_transient(status: int) -> bool:
    return status == HTTPStatus.TOO_MANY_REQUESTS or status >= HTTPStatus.INTERNAL_SERVER_ERROR


def _get(url: str) -> bytes:
    """Returns the body of a response. Stops reading once the body exceeds the size limit."""
    request = Request(quote(url, safe=_RESERVED_CHARACTERS), headers={"User-Agent": "omma"})
    try:
        response = _opener().open(request, timeout=_SOCKET_TIMEOUT_SECONDS)
    except HTTPError as error:
        error.close()
        raise

    deadline = time.monotonic() + _BODY_TIMEOUT_SECONDS
    body = bytearray()
    with response:
        while len(body) <= _MAX_FILE_BYTES and (part := response.read1(_READ_BYTES)):
            body += part
            if time.monotonic() > deadline:
                raise TimeoutError(f"it took longer than {_BODY_TIMEOUT_SECONDS} s")
        if response.length and len(body) <= _MAX_FILE_BYTES:
            raise IncompleteRead(bytes(body), response.length)
    return bytes(body)


@cache
def _opener() -> OpenerDirector:
    return build_opener(_RedirectPolicy)


class _RedirectPolicy(HTTPRedirectHandler):
    def redirect_request(self, req: Request, fp: Any, code: int, msg: str, headers: Any, newurl: str) -> Request | None:
        if not is_safe_redirect(req.full_url, newurl):
            raise HTTPError(req.full_url, code, f"unsafe redirect to {newurl}", headers, fp)
        return super().redirect_request(req, fp, code, msg, headers, newurl)


def is_safe_redirect(origin: str, target: str) -> bool:
    """Returns False for a redirect that drops TLS, or that leads from a public server into a private network."""
    if urlsplit(target).scheme not in ("https", urlsplit(origin).scheme):
        return False
    return not _is_private(target) or _is_private(origin)


def _is_private(url: str) -> bool:
    try:
        addresses = socket.getaddrinfo(urlsplit(url).hostname, None)
    except socket.gaierror:
        # Behind a proxy, this machine may be unable to resolve public names.
        return False
    return any(not ipaddress.ip_address(address[0]).is_global for *_, address in addresses)

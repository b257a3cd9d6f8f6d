"""Connects to a server and manages its collections."""

from __future__ import annotations

import os
from asyncio import to_thread
from collections.abc import Generator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from omma._info import QUANTIZATIONS
from omma._proto import api_pb2 as pb
from omma._server import Server
from omma._session import Session
from omma._settings import Consistency, Settings, new_request_id
from omma._starting import starting
from omma._values import MAX_DIMENSION, check_names, check_number, check_text
from omma.aio._collection import Collection
from omma.aio._connection import Connection
from omma.aio._fields import provide
from omma.aio._jobs import Jobs
from omma.errors import (
    CONNECTION_FAILED,
    AccessError,
    AlreadyExistsError,
    NotFoundError,
    UnavailableError,
    invalid_argument,
)
from omma.results import CollectionInfo, Quantization, Status

if TYPE_CHECKING:
    from typing import Self


def connect(
    endpoint: str | None = None,
    *,
    api_key: str | None = None,
    ca: str | os.PathLike[str] | None = None,
    timeout: float = 30.0,
    consistency: Consistency = "linearizable",
) -> Client:
    """Connects to a running server.

    - `endpoint`: such as `localhost:7700`, or `https://omma.example:7700` for TLS. Default: `OMMA_ENDPOINT`, or port 7700 of
      this machine.
    - `api_key`: an API key, or a token of the identity provider. Default: `OMMA_API_KEY`.
    - `ca`: a PEM file with certificate authorities. Default: `OMMA_CA`, or the public authorities.
    - `timeout`: seconds per call, including retries.
    - `consistency`: which writes a read sees. See `Consistency`.

    Failed calls are retried if that may help. Each write takes effect only once. Threads and tasks may share the client.
    """
    return Client(Connection(Settings.create(endpoint, api_key, ca, timeout, consistency), Session()))


@starting
async def local(
    folder: str | os.PathLike[str] = "omma-data",
    *,
    model: str | os.PathLike[str] | None = None,
    arguments: Sequence[str] = (),
) -> Client:
    """Starts a server on this machine, and connects to it. The server stops with the program, even if that is killed.

    - `folder`: the server's data folder. It is created if it does not exist, and keeps all collections for the next start.
    - `model`: a model's name or folder. Default: the built-in model. "siglip2" understands sentences; the first start
      downloads 1.5 GB, which `omma model get siglip2` does ahead, with a progress bar.
    - `arguments`: more arguments of `omma serve`, such as `["--device", "cuda:0"]`.

    The server listens on free ports of the loopback interface: see `Client.address` and `Client.http_url`. A second call
    with the same folder connects to the same server. If the server ends, the next call starts it again.

    Raises ServerStartError if the server does not start. The server's program comes with this package; `OMMA_BINARY` names
    another one.
    """
    all_arguments = ["--model", str(Path(model).expanduser()), *arguments] if model else [*arguments]
    server = await to_thread(Server.get_or_start, folder, all_arguments)
    # The environment's API key is one for other servers.
    settings = Settings.create(server.address, None, None, 30.0, "linearizable", environment={})
    return Client(Connection(replace(settings, server=server), Session()))


class Client:
    """A connection to a server. Create it with `connect` or `local`, and use it in a `with` statement or call `close`."""

    def __init__(self, connection: Connection) -> None:
        self._connection, self._server = connection, connection.settings.server

    def __await__(self) -> Generator[object, None, Self]:
        """`await omma.aio.connect(…)` checks the connection, as `async with` does."""
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Self:
        await self._check()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __repr__(self) -> str:
        web_page = f", web page at {self.http_url}" if self.http_url else ""
        return f"<omma at {self.address}{web_page}>"

    @property
    def address(self) -> str:
        """`host:port` of the server."""
        return self._connection.settings.target

    @property
    def http_url(self) -> str | None:
        """URL of the web page and the REST API of a server that `local` started; None for other servers."""
        return self._server.http_url if self._server else None

    @property
    def jobs(self) -> Jobs:
        """The long work of the cluster."""
        return Jobs(self._connection)

    async def _check(self) -> None:
        """Raises an error if the server cannot be reached, or rejects the API key."""
        request = pb.ListCollectionsRequest(page_size=1)
        try:
            await self._connection.call("CollectionService/ListCollections", request, pb.ListCollectionsResponse, retries=0)
        except (UnavailableError, AccessError) as error:
            # The server answered: it may be starting, or the API key may be valid for other calls only.
            if error.reason == CONNECTION_FAILED or error.code == "UNAUTHENTICATED":
                raise

    async def close(self) -> None:
        """Closes the connection, and stops the server if `local` started it."""
        await self._connection.close()
        server, self._server = self._server, None
        if server:
            await to_thread(server.release)

    async def collection(
        self,
        name: str,
        *,
        create: bool = False,
        models: Sequence[str | os.PathLike[str]] = (),
        regions: bool = False,
        dimension: int | None = None,
        vector_space: str | None = None,
        thumbnails: bool = True,
        keep_gps: bool = False,
        image_url: str = "",
        expiry_attribute: str = "",
        quantization: Quantization | None = None,
        tenant: str = "",
        text_attributes: Sequence[str] = (),
        target_recall: float | None = None,
    ) -> Collection:
        """Returns a collection.

        - `name`: 1 to 64 of a-z, 0-9, `-` and `_`.
        - `create`: create the collection if it does not exist. The following options only apply to new collections.
        - `models`: up to 8, as `CollectionFields.add_model` takes them. The first is the default. Without them, the
          collection has the model that the server was started with.
        - `regions`: also find things inside pictures: see `CollectionFields.add_regions`.
        - `dimension`: for your own embeddings: their number of floats, 1 to 8192. Default: a collection for pictures.
        - `vector_space`: a name for the model of your own embeddings.
        - `thumbnails`: whether to keep a thumbnail of each picture, about 14 KB.
        - `keep_gps`: whether to keep where pictures were taken, for `filter="place within 5 km of (48.14, 11.58)"`.
        - `image_url`: where the original pictures are, such as `https://example.com/{id}`.
        - `expiry_attribute`: an attribute with the time at which an image expires: it is no longer found from then on, and
          deleted soon after. Images without the attribute do not expire.
        - `quantization`: the precision of the embeddings in the search index. Default: the server's, usually `i16`.
        - `tenant`: who is charged with it; only an admin of all collections may choose. Default: that of the key.
        - `text_attributes`: up to 8 in which searches look for their words, besides the id, title, caption and keywords.
        - `target_recall`: the share of the ten nearest images that searches should find, 0.5 to 0.999. Default: 0.97.

        Without `create`, this makes no call: the first use raises NotFoundError if the collection does not exist. Raises
        InvalidArgumentError if an existing collection has another dimension.
        """
        if quantization not in (None, *QUANTIZATIONS):
            raise invalid_argument(f"quantization must be one of {', '.join(QUANTIZATIONS)}, not {quantization!r}")
        if isinstance(models, (str, os.PathLike)):
            raise invalid_argument(f"models= must be a list: [{models!r}]")
        if dimension is not None and models:
            raise invalid_argument("pass either models= or dimension=; add_field(…) adds your own later")
        if dimension is not None and regions:
            raise invalid_argument("pass either regions= or dimension=; regions need a model that Omma runs")
        if dimension is not None:
            check_number("dimension", dimension, MAX_DIMENSION)
        collection = Collection(self._connection, check_text("the name", name))
        if not create:
            return collection
        try:
            info = await collection.info()
        except NotFoundError:
            space = pb.VectorSpace(id=vector_space or "custom", dimension=dimension) if dimension else None
            fields = [pb.Field(model=await provide(self._connection, model, None)) for model in models]
            fields += [pb.Field(source="regions")] if regions else []
            request = pb.CreateCollectionRequest(
                collection=name,
                vector_space=space,
                fields=fields,
                request_id=new_request_id(),
                without_thumbnails=not thumbnails,
                keep_gps=keep_gps,
                image_url=image_url,
                expiry_attribute=expiry_attribute,
                quantization=QUANTIZATIONS[quantization] if quantization else None,
                tenant=tenant,
                text_attributes=check_names("text_attributes=", text_attributes) if text_attributes else [],
                target_recall=target_recall,
            )
            try:
                await self._connection.call("CollectionService/CreateCollection", request, pb.CreateCollectionResponse)
                return collection
            except AlreadyExistsError:
                # Another client created it in the meantime.
                info = await collection.info()
        if dimension not in (None, *(model.dimension for model in info.fields.values())):
            raise invalid_argument(f"the collection {name} exists with dimension {info.dimension}, not {dimension}")
        return collection

    async def collections(self) -> list[CollectionInfo]:
        """Returns all collections by name, without their number of images."""
        collections: list[CollectionInfo] = []
        request = pb.ListCollectionsRequest(page_size=1000)
        while True:
            response = await self._connection.call("CollectionService/ListCollections", request, pb.ListCollectionsResponse)
            collections += [CollectionInfo._from_proto(c) for c in response.collections]
            if not response.next_page_token:
                return collections
            request.page_token = response.next_page_token

    async def delete_collection(self, name: str) -> None:
        """Deletes a collection and all its images. Raises NotFoundError if it does not exist."""
        request = pb.DeleteCollectionRequest(collection=name, request_id=new_request_id())
        await self._connection.call("CollectionService/DeleteCollection", request, pb.DeleteCollectionResponse)

    async def set_alias(self, name: str, collection: str) -> str | None:
        """Gives a collection another name, or switches that name to another collection in one step. `collection(name)`
        accepts such names, too. Returns the collection that had the name before.
        """
        request = pb.SetAliasRequest(alias=name, collection=collection, request_id=new_request_id())
        response = await self._connection.call("CollectionService/SetAlias", request, pb.SetAliasResponse)
        return response.previous_collection or None

    async def get_alias(self, name: str) -> str:
        """Returns the name of the collection that has an alias. Raises NotFoundError if there is no such alias."""
        request = pb.GetAliasRequest(alias=name)
        return (await self._connection.call("CollectionService/GetAlias", request, pb.GetAliasResponse)).alias.collection

    async def aliases(self) -> dict[str, str]:
        """Returns the collection of each alias."""
        request = pb.ListAliasesRequest()
        response = await self._connection.call("CollectionService/ListAliases", request, pb.ListAliasesResponse)
        return {alias.name: alias.collection for alias in response.aliases}

    async def delete_alias(self, name: str) -> None:
        """Deletes an alias. The collection stays."""
        request = pb.DeleteAliasRequest(alias=name, request_id=new_request_id())
        await self._connection.call("CollectionService/DeleteAlias", request, pb.DeleteAliasResponse)

    async def status(self) -> Status:
        """Returns the state of the cluster."""
        request = pb.GetClusterStatusRequest()
        response = await self._connection.call("ClusterService/GetClusterStatus", request, pb.GetClusterStatusResponse)
        return Status._from_proto(response)

# Generated from omma/aio/_client.py by `generate`. Do not edit.
"""Connects to a server and manages its collections."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any

from omma._attribute_settings import AttributeType, attribute_settings_to_proto
from omma._info import INDEX_TYPES, QUANTIZATIONS
from omma._proto import api_pb2 as pb
from omma._server import Server
from omma._session import Session
from omma._settings import Consistency, Settings, new_request_id
from omma._values import MAX_DIMENSION, check_positive_int, check_string, duration_to_proto
from omma._sync._collection import Collection
from omma._sync._connection import Connection
from omma._sync._fields import ensure_model, set_query_sample
from omma._sync._jobs import Jobs
from omma.errors import (
    CONNECTION_FAILED,
    AccessError,
    AlreadyExistsError,
    NotFoundError,
    UnavailableError,
    invalid_argument,
)
from omma.results import CollectionInfo, DeletedCollection, IndexType, Quantization, Status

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

    - `endpoint`: such as `localhost:7700`, or `https://omma.example:7700` for TLS. Default: `OMMA_ENDPOINT`, or port
      7700 of this machine.
    - `api_key`: an API key, or a token of the identity provider. Default: `OMMA_API_KEY`.
    - `ca`: a PEM file with trusted CA certificates. Default: `OMMA_CA`, or the default root certificates.
    - `timeout`: seconds per request, including retries.
    - `consistency`: which writes a read sees. See `Consistency`.

    Failed requests are retried if that may help. Each write takes effect only once. Threads and tasks may share the
    client. The client and its collections can be pickled for other processes. The pickle contains the API key.
    """
    return Client(Connection(Settings.create(endpoint, api_key, ca, timeout, consistency), Session()))


def local(
    folder: str | os.PathLike[str] = "omma-data",
    *,
    model: str | os.PathLike[str] | None = None,
    arguments: Sequence[str] = (),
) -> Client:
    """Starts a server on this machine, and connects to it. The server stops with the program, even after SIGKILL.

    - `folder`: the server's data folder. It is created if it does not exist, and keeps all collections for the next
      start.
    - `model`: a model's name or folder. Default: the built-in model. "siglip2" understands full sentences, but the
      first start downloads 1.5 GB. Run `omma model get siglip2` to download it in advance, with a progress bar.
    - `arguments`: more arguments of `omma serve`, such as `["--device", "cuda:0"]`.

    The server listens on free ports of the loopback interface: see `Client.address` and `Client.http_url`. A second
    call with the same folder connects to the same server. If the server exits, the next request restarts it.

    Raises ServerStartError if the server does not start. This package includes the server binary. Set `OMMA_BINARY` to
    use a different one.
    """
    all_arguments = ["--model", str(Path(model).expanduser()), *arguments] if model else [*arguments]
    server = Server.get_or_start(folder, all_arguments)
    # Ignore the environment, whose API key is meant for other servers.
    settings = Settings.create(
        server.address, api_key=None, ca=None, timeout=30.0, consistency="linearizable", environment={}
    )
    return Client(Connection(replace(settings, server=server), Session()))


class Client:
    """A connection to a server. Create it with `connect` or `local`, and use it in a `with` statement or call `close`."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._server = connection.settings.server

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self._connection,)

    def __enter__(self) -> Self:
        self._check_connection()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        web_ui = f", web UI at {self.http_url}" if self.http_url else ""
        return f"<omma at {self.address}{web_ui}>"

    @property
    def address(self) -> str:
        """`host:port` of the server."""
        return self._connection.settings.target

    @property
    def http_url(self) -> str | None:
        """URL of the web UI and the REST API of a server that `local` started; None for other servers."""
        return self._server.http_url if self._server else None

    @property
    def jobs(self) -> Jobs:
        """The cluster's background jobs."""
        return Jobs(self._connection)

    def _check_connection(self) -> None:
        """Raises an error if the server cannot be reached, or rejects the API key."""
        request = pb.ListCollectionsRequest(page_size=1)
        try:
            self._connection.call("CollectionService/ListCollections", request, pb.ListCollectionsResponse, retries=0)
        except (UnavailableError, AccessError) as error:
            # Ignore all other errors, because they prove that the server is reachable. It may be starting, or the API
            # key may be valid but lack the permission to list collections.
            if error.reason == CONNECTION_FAILED or error.code == "UNAUTHENTICATED":
                raise

    def close(self) -> None:
        """Closes the connection, and stops the server if `local` started it."""
        self._connection.close()
        server = self._server
        self._server = None
        if server:
            server.release()

    def collection(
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
        namespaced: bool = False,
        image_url: str = "",
        expiry_attribute: str = "",
        index: IndexType = "auto",
        query_sample: Any = None,
        quantization: Quantization | None = None,
        tenant: str = "",
        text_attributes: Iterable[str] | Mapping[str, float] = (),
        languages: Iterable[str] = (),
        synonyms: Iterable[str | Iterable[str]] = (),
        attribute_types: Mapping[str, AttributeType] | None = None,
        target_recall: float | None = None,
        tombstone_retention: timedelta | None = None,
    ) -> Collection:
        """Returns a collection.

        - `name`: 1 to 64 characters from a-z, 0-9, `-` and `_`.
        - `create`: create the collection if it does not exist. The following options only apply to new collections.
        - `models`: up to 8 model names or folders (see `CollectionFields.add_model`). The first is the default. Without
          them, the collection has the model that the server was started with.
        - `regions`: enable search for objects within images: see `CollectionFields.add_regions`.
        - `dimension`: the dimension of embeddings that you supply, 1 to 8192. By default, Omma computes the embeddings.
        - `vector_space`: an ID for the model that computed the embeddings that you supply.
        - `thumbnails`: whether to keep a thumbnail of each image, about 14 KB.
        - `keep_gps`: whether to store GPS coordinates, for `filter="place within 5 km of (48.14, 11.58)"`.
        - `namespaced`: whether the first segment of each ID names the image's owner, as in `seller1/shoe.jpg`. Images
          of different owners are never duplicates of each other.
        - `image_url`: the URL template of the original files, such as `https://example.com/{id}`.
        - `expiry_attribute`: an attribute with the time at which an image expires: it is no longer found from then on,
          and deleted soon after. Images without the attribute do not expire.
        - `index`: `auto` uses HNSW while an index is small, and IVF once it is large. `hnsw` uses HNSW at any size,
          which needs more memory, and usually ends text queries in a full scan.
        - `query_sample`: a 2D array with the embeddings of 32 to 1,024 typical queries, for `dimension` or the first of
          `models`. A large index is optimized for them, which speeds up text queries. It cannot be changed later.
          Default: built-in prompts, if Omma runs the model.
        - `quantization`: the precision of the embeddings in HNSW graphs. Default: the server's, usually `i16`.
        - `tenant`: the tenant whose quota the collection counts against. Setting it requires admin permission on all
          collections. Default: the API key's tenant.
        - `text_attributes`: up to 16 attributes for keyword search, in addition to the ID, title, caption and keywords.
          A dict sets their weights, from 0 to 100: `{"title": 3, "brand": 1}`.
        - `languages`: up to 4 ISO 639-1 codes for stemming and stop words, such as `["en", "de"]`, or `"none"`.
          Default: English.
        - `synonyms`: sets of equivalent words or phrases, such as `[["sofa", "couch"], ["tv", "television set"]]`.
        - `attribute_types`: the types to which writes convert attributes, such as `{"price": float, "added": datetime}`.
        - `target_recall`: the recall@10 that the vector index is tuned for, 0.5 to 0.999. Default: 0.97.
        - `tombstone_retention`: how long the external version of a deleted image is remembered. Default: 7 days.

        Without `create`, this sends no request: the first use raises NotFoundError if the collection does not exist.
        Raises InvalidArgumentError if an existing collection has another dimension.
        """
        if quantization not in (None, *QUANTIZATIONS):
            raise invalid_argument(f"quantization must be one of {', '.join(QUANTIZATIONS)}, not {quantization!r}")
        if index not in tuple(INDEX_TYPES):
            raise invalid_argument(f"index must be one of {', '.join(INDEX_TYPES)}, not {index!r}")
        if query_sample is not None and dimension is None and not models:
            raise invalid_argument("query_sample= needs dimension= or models=")
        if isinstance(models, (str, os.PathLike)):
            raise invalid_argument(f"models= must be a list: [{models!r}]")
        if dimension is not None and models:
            raise invalid_argument("pass either models= or dimension=; add_field(…) adds a field for your own embeddings")
        if dimension is not None and regions:
            raise invalid_argument("pass either regions= or dimension=; regions need a model that Omma runs")
        if dimension is not None:
            check_positive_int("dimension", dimension, MAX_DIMENSION)

        collection = Collection(self._connection, check_string("the name", name))
        if not create:
            return collection
        try:
            info = collection.info()
        except NotFoundError:
            space = pb.VectorSpace(id=vector_space or "custom", dimension=dimension) if dimension else None
            fields = [pb.Field(model=ensure_model(self._connection, model, progress=None)) for model in models]
            if query_sample is not None:
                # The request's vector_space is a shorthand for one field, and cannot be combined with fields.
                fields = fields or [pb.Field(vector_space=space)]
                space = None
                set_query_sample(self._connection, fields[0], query_sample)
            fields += [pb.Field(source="regions")] if regions else []
            request = pb.CreateCollectionRequest(
                collection=name,
                vector_space=space,
                fields=fields,
                request_id=new_request_id(),
                without_thumbnails=not thumbnails,
                keep_gps=keep_gps,
                namespaced=namespaced,
                image_url=image_url,
                expiry_attribute=expiry_attribute,
                quantization=QUANTIZATIONS[quantization] if quantization else None,
                index=INDEX_TYPES[index],
                tenant=tenant,
                target_recall=target_recall,
                tombstone_retention=duration_to_proto("tombstone_retention=", tombstone_retention),
                **attribute_settings_to_proto(text_attributes, languages, synonyms, attribute_types),
            )

            try:
                self._connection.call("CollectionService/CreateCollection", request, pb.CreateCollectionResponse)
                return collection
            except AlreadyExistsError:
                # Another client created it in the meantime.
                info = collection.info()

        if dimension not in (None, *(field.dimension for field in info.fields.values())):
            raise invalid_argument(f"the collection {name} exists with dimension {info.dimension}, not {dimension}")
        return collection

    def collections(self) -> list[CollectionInfo]:
        """Returns all collections, sorted by name. The results do not include image counts."""
        collections: list[CollectionInfo] = []
        request = pb.ListCollectionsRequest(page_size=1000)
        while True:
            response = self._connection.call("CollectionService/ListCollections", request, pb.ListCollectionsResponse)
            collections += [CollectionInfo._from_proto(c) for c in response.collections]
            if not response.next_page_token:
                return collections
            request.page_token = response.next_page_token

    def delete_collection(self, name: str, *, purge: bool = False) -> None:
        """Deletes a collection. Raises NotFoundError if it does not exist.

        `undelete_collection` can recover it until the server's retention period ends, by default after 7 days. With
        `purge=True`, its data is removed at once, which frees its memory, disk space and quota.
        """
        request = pb.DeleteCollectionRequest(collection=name, purge=purge, request_id=new_request_id())
        self._connection.call("CollectionService/DeleteCollection", request, pb.DeleteCollectionResponse)

    def deleted_collections(self) -> list[DeletedCollection]:
        """Returns the collections that can be undeleted, sorted by UID."""
        request = pb.ListDeletedCollectionsRequest()
        method = "CollectionService/ListDeletedCollections"
        response = self._connection.call(method, request, pb.ListDeletedCollectionsResponse)
        return [DeletedCollection._from_proto(deleted) for deleted in response.collections]

    def undelete_collection(self, name: str, *, uid: int | None = None, new_name: str | None = None) -> Collection:
        """Recovers and returns a deleted collection. Pass `uid` if several deleted collections have this name.

        Raises NotFoundError if it has been purged, and AlreadyExistsError if its name is taken: pass `new_name` then.
        """
        request = pb.UndeleteCollectionRequest(collection=name, uid=uid, new_name=new_name, request_id=new_request_id())
        self._connection.call("CollectionService/UndeleteCollection", request, pb.UndeleteCollectionResponse)
        return self.collection(new_name or name)

    def purge_collection(self, name: str, *, uid: int | None = None) -> None:
        """Permanently removes the data of a deleted collection. Pass `uid` if several have this name."""
        request = pb.PurgeCollectionRequest(collection=name, uid=uid, request_id=new_request_id())
        self._connection.call("CollectionService/PurgeCollection", request, pb.PurgeCollectionResponse)

    def set_alias(self, name: str, collection: str) -> str | None:
        """Creates an alias, or atomically points it to another collection. Returns its previous collection, if any.

        `collection(name)` accepts aliases as well as collection names.
        """
        request = pb.SetAliasRequest(alias=name, collection=collection, request_id=new_request_id())
        response = self._connection.call("CollectionService/SetAlias", request, pb.SetAliasResponse)
        return response.previous_collection or None

    def get_alias(self, name: str) -> str:
        """Returns the name of the collection that an alias points to. Raises NotFoundError if there is no such alias."""
        request = pb.GetAliasRequest(alias=name)
        return (self._connection.call("CollectionService/GetAlias", request, pb.GetAliasResponse)).alias.collection

    def aliases(self) -> dict[str, str]:
        """Returns the collection of each alias."""
        request = pb.ListAliasesRequest()
        response = self._connection.call("CollectionService/ListAliases", request, pb.ListAliasesResponse)
        return {alias.name: alias.collection for alias in response.aliases}

    def delete_alias(self, name: str) -> None:
        """Deletes an alias, but not its collection."""
        request = pb.DeleteAliasRequest(alias=name, request_id=new_request_id())
        self._connection.call("CollectionService/DeleteAlias", request, pb.DeleteAliasResponse)

    def status(self) -> Status:
        """Returns the state of the cluster."""
        request = pb.GetClusterStatusRequest()
        response = self._connection.call("ClusterService/GetClusterStatus", request, pb.GetClusterStatusResponse)
        return Status._from_proto(response)

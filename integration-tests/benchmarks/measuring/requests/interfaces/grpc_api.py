"""Calls the gRPC API without a client library. Requests are built before they are timed."""

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Literal, TypeVar

import grpc
import numpy
from google.protobuf.message import Message
from numpy.typing import NDArray
from omma._proto import api_pb2 as pb

from .base import ATTRIBUTE, FILTER, TIMEOUT_SECONDS, Call, Kind, RequestError, ThreadedInterface

Response = TypeVar("Response", bound=Message)
IndexType = Literal["auto", "hnsw"]
# gRPC would otherwise use a proxy from the environment, and wait ever longer for a server that is starting.
CHANNEL_OPTIONS = [("grpc.enable_http_proxy", 0), ("grpc.max_reconnect_backoff_ms", 500)]


def build_query(call: Call) -> pb.Query:
    if call.kind == Kind.SEARCH_TEXT:
        return pb.Query(text=call.text, k=call.limit)
    if call.kind == Kind.SEARCH_FILE:
        return pb.Query(image=Path(call.file).read_bytes(), k=call.limit)
    return pb.Query(embedding=pb.Embedding(values=call.embeddings[0]), k=call.limit)


def build_images(call: Call) -> list[pb.NewImage]:
    if call.kind == Kind.UPSERT_FILE:
        return [pb.NewImage(id=call.ids[0], content=Path(call.file).read_bytes())]
    pairs = zip(call.ids, call.embeddings, strict=True)
    return [pb.NewImage(id=image_id, embedding=pb.Embedding(values=values)) for image_id, values in pairs]


def check_writes(results: Iterable[pb.WriteResult]) -> bool:
    for result in results:
        if result.error.code:
            raise RequestError(f"{result.id}: {result.error.message}")
    return True


class GrpcApi(ThreadedInterface):
    def __init__(self, address: str):
        self.channel = grpc.insecure_channel(address, CHANNEL_OPTIONS)

    def close(self) -> None:
        self.channel.close()

    def bind(self, method: str, request: Message, response_type: type[Response]) -> Callable[[], Response]:
        """Returns a function that sends `request`."""
        stub: grpc.UnaryUnaryMultiCallable[bytes, bytes] = self.channel.unary_unary(f"/omma.v1.{method}")
        payload = request.SerializeToString()

        def send() -> Response:
            try:
                return response_type.FromString(stub(payload, timeout=TIMEOUT_SECONDS))
            except grpc.RpcError as error:
                raise RequestError(f"{method}: {error.details()}") from None

        return send

    def bind_search(self, collection: str, call: Call) -> Callable[[], pb.SearchResponse]:
        request = pb.SearchRequest(collection=collection, query=build_query(call))
        return self.bind("SearchService/Search", request, pb.SearchResponse)

    def prepare(self, collection: str, call: Call) -> Callable[[], object]:
        request: Message
        match call.kind:
            case Kind.UPSERT_FILE | Kind.UPSERT_EMBEDDINGS:
                request = pb.UpsertImagesRequest(collection=collection, images=build_images(call))
                upsert = self.bind("ImageService/UpsertImages", request, pb.UpsertImagesResponse)
                return lambda: check_writes(upsert().results)
            case Kind.SEARCH_TEXT | Kind.SEARCH_FILE | Kind.SEARCH_EMBEDDING:
                search = self.bind_search(collection, call)
                return lambda: search().hits
            case Kind.GET:
                request = pb.GetImageRequest(collection=collection, id=call.ids[0])
                return self.bind("ImageService/GetImage", request, pb.GetImageResponse)
            case Kind.LIST:
                request = pb.ListImagesRequest(collection=collection, page_size=call.limit)
                list_page = self.bind("ImageService/ListImages", request, pb.ListImagesResponse)
                return lambda: list_page().images
            case Kind.COUNT:
                request = pb.CountImagesRequest(collection=collection, filter=pb.Filter(text=FILTER))
                count = self.bind("ImageService/CountImages", request, pb.CountImagesResponse)
                return lambda: count().image_count
            case Kind.UPDATE:
                change = pb.AttributeUpdate(id=call.ids[0], set={ATTRIBUTE: pb.AttributeValue(integer_value=1)})
                request = pb.UpdateAttributesRequest(collection=collection, updates=[change])
                update = self.bind("ImageService/UpdateAttributes", request, pb.UpdateAttributesResponse)
                return lambda: check_writes(update().results)
            case Kind.DELETE:
                request = pb.DeleteImagesRequest(collection=collection, ids=call.ids)
                delete = self.bind("ImageService/DeleteImages", request, pb.DeleteImagesResponse)
                return lambda: delete().deleted_count

    def search(self, collection: str, call: Call) -> pb.SearchResponse:
        return self.bind_search(collection, call)()

    def embed(self, collection: str, content: str | Path) -> NDArray[numpy.float32]:
        """Returns the embedding of a text or an image file."""
        item = pb.EmbedInput(text=content) if isinstance(content, str) else pb.EmbedInput(image=content.read_bytes())
        request = pb.EmbedRequest(collection=collection, inputs=[item])
        (result,) = self.bind("SearchService/Embed", request, pb.EmbedResponse)().results
        if result.error.code:
            raise RequestError(f"{content}: {result.error.message}")
        return numpy.array(result.embedding.values, numpy.float32)

    def list_collections(self) -> None:
        self.bind("CollectionService/ListCollections", pb.ListCollectionsRequest(), pb.ListCollectionsResponse)()

    def create_collection(self, name: str, dimension: int | None = None, index: IndexType = "auto") -> None:
        """Creates a collection for the server's model, or with `dimension` for precomputed embeddings."""
        request = pb.CreateCollectionRequest(
            collection=name,
            vector_space=pb.VectorSpace(id="precomputed", dimension=dimension) if dimension else None,
            index=pb.INDEX_TYPE_HNSW if index == "hnsw" else pb.INDEX_TYPE_AUTO,
        )
        self.bind("CollectionService/CreateCollection", request, pb.CreateCollectionResponse)()

    def purge_collection(self, name: str) -> None:
        request = pb.DeleteCollectionRequest(collection=name, purge=True)
        self.bind("CollectionService/DeleteCollection", request, pb.DeleteCollectionResponse)()

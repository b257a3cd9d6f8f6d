"""Result types for collections, jobs and the cluster. `omma.results` re-exports them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Literal, TypeAlias

from omma._attribute_settings import AttributeType, attribute_types_from_proto
from omma._proto import api_pb2 as pb
from omma._values import to_datetime

Quantization: TypeAlias = Literal["i16", "i8"]
"""The precision of the embeddings in HNSW graphs. `i8` takes half as much memory as `i16`."""

QUANTIZATIONS: Mapping[Quantization, pb.Quantization] = {
    "i16": pb.QUANTIZATION_I16,
    "i8": pb.QUANTIZATION_I8,
}

IndexType: TypeAlias = Literal["auto", "hnsw"]
"""The type of a vector index. `auto` switches from HNSW to IVF once the index is large. `hnsw` never does."""

INDEX_TYPES: Mapping[IndexType, pb.IndexType] = {
    "auto": pb.INDEX_TYPE_AUTO,
    "hnsw": pb.INDEX_TYPE_HNSW,
}


@dataclass(frozen=True)
class Field:
    """A value that a collection stores for each image, such as the embedding from one model."""

    name: str
    kind: str
    """`vector`, `multi_vector` (one vector per image region), `number`, `keywords`, `text` or `attributes` (several
    named values). Filters refer to number, keywords and text fields by their names.
    """
    source: str
    """What computes the values, such as `model`, `regions` or `projection`. `supplied` means that clients provide them."""
    model: str
    """The model that computes the values, if any."""
    input: str
    """The field from which this field is derived, if any."""
    vector_space: str
    """The ID of the vector space. It ends in `-whole` if the model embeds the whole image instead of a center crop."""
    dimension: int
    """Number of floats per embedding; 0 if it has none."""
    ready: bool
    """False until the field has been backfilled for existing images."""
    background: bool
    """Whether values are computed in the background instead of during writes."""
    images: int | None
    """Number of images that have a value. None in the results of `Client.collections`, which does not count images."""
    tags: tuple[str, ...] = ()
    """For the source `tags`: the tags that can be assigned."""
    cluster_names: tuple[str, ...] = ()
    """For the source `map`, a 2D layout of the embeddings: the names of its clusters."""
    min_score: float | None = None
    """For the sources `tags` and `objects`: the minimum score of a tag or an object."""
    labels: str = ""
    """For the source `mislabeled`: the attribute with the labels."""
    attributes: tuple[str, ...] = ()
    """For the kind `attributes`: the names of the values in filters, such as `map.x`."""
    query_sample_size: int = 0
    """The number of queries in the query sample that you supplied, or 0."""
    object_labels: tuple[str, ...] = ()
    """For the source `objects`: the objects that are detected."""

    @staticmethod
    def _from_proto(message: pb.Field) -> Field:
        kinds = {number: name.removeprefix("FIELD_KIND_").lower() for name, number in pb.FieldKind.items()}
        embedding_bytes = 4 * message.vector_space.dimension
        return Field(
            name=message.name,
            kind=kinds.get(message.kind, ""),
            source=message.source,
            model=message.model,
            input=message.input,
            vector_space=message.vector_space.id,
            dimension=message.vector_space.dimension,
            ready=message.state == pb.FIELD_STATE_READY,
            background=message.background,
            images=message.image_count if message.HasField("image_count") else None,
            tags=tuple(message.tags.names),
            cluster_names=tuple(message.map.cluster_names),
            min_score={"tags": message.tags.min_score, "objects": message.objects.min_score}.get(message.source),
            object_labels=tuple(message.objects.labels),
            labels=message.mislabeled.label_attribute,
            attributes=tuple(message.attributes),
            query_sample_size=message.query_sample.size_bytes // embedding_bytes if embedding_bytes else 0,
        )


@dataclass(frozen=True)
class CollectionInfo:
    """The properties of a collection."""

    name: str
    images: int | None
    """Number of images. None in the results of `Client.collections`, which does not count images."""
    vector_space: str
    """The vector space of the default field."""
    dimension: int
    """Number of floats per embedding of the default field."""
    fields: dict[str, Field]
    """The fields by name, oldest first."""
    default_field: str
    """The field that searches use unless they name others."""
    embedding_field: str
    """The field that receives embeddings sent without a field name. This is the collection's first field. Empty if
    that field has been dropped.
    """
    created: datetime
    thumbnails: bool
    """Whether the collection keeps thumbnails."""
    keep_gps: bool
    """Whether the GPS coordinates of photos are stored."""
    image_url: str
    """URL of the original images, in which `{id}` stands for the image ID. May be empty."""
    expiry_attribute: str
    """Attribute with the time at which an image expires. Empty if images do not expire."""
    quantization: Quantization | None
    """The precision of the embeddings in HNSW graphs; None for the server's default."""
    tenant: str = ""
    """The tenant whose quota the collection counts against. Empty if it was created without credentials."""
    text_attributes: tuple[str, ...] = ()
    """Additional attributes that keyword search covers, with optional weights, as in `title^3`."""
    languages: tuple[str, ...] = ()
    """The languages for stemming and stop words. Empty for the default, English."""
    synonyms: tuple[tuple[str, ...], ...] = ()
    """The sets of words or phrases that keyword search treats as equivalent."""
    attribute_types: dict[str, AttributeType] = field(default_factory=dict)
    """The declared types of attributes."""
    index: IndexType = "auto"
    """The type of the vector indexes."""
    tombstone_retention: timedelta = timedelta(days=7)
    """How long the external version of a deleted image is remembered."""
    target_recall: float = 0.97
    """The recall@10 that the vector index is tuned for."""
    recalls: dict[str, float] = field(default_factory=dict, compare=False)
    """The measured recall of each field's index. Empty in the results of `Client.collections`."""
    memory_bytes: int | None = field(default=None, compare=False)
    """Approximate memory usage of indexes, IDs and attributes, excluding replication. None in the results of
    `Client.collections`.
    """
    namespaced: bool = False
    """Whether the first segment of each ID names the image's owner."""
    restoring: bool = False
    """Whether a restore into the collection is unfinished. It may then lack images, and accepts no writes."""

    @staticmethod
    def _from_proto(collection: pb.Collection) -> CollectionInfo:
        space = collection.vector_space
        images = collection.image_count if collection.HasField("image_count") else None
        return CollectionInfo(
            name=collection.name,
            images=images,
            vector_space=space.id,
            dimension=space.dimension,
            fields={field.name: Field._from_proto(field) for field in collection.fields},
            embedding_field=collection.embedding_field,
            default_field=collection.default_field,
            created=to_datetime(collection.create_time),
            thumbnails=not collection.without_thumbnails,
            keep_gps=collection.keep_gps,
            namespaced=collection.namespaced,
            image_url=collection.image_url,
            expiry_attribute=collection.expiry_attribute,
            quantization=next((name for name, number in QUANTIZATIONS.items() if number == collection.quantization), None),
            index="hnsw" if collection.index == pb.INDEX_TYPE_HNSW else "auto",
            tenant=collection.tenant,
            text_attributes=tuple(collection.text_attributes),
            languages=tuple(collection.languages),
            synonyms=tuple(tuple(map(str.strip, words.split(","))) for words in collection.synonyms),
            attribute_types=attribute_types_from_proto(collection.attribute_types),
            tombstone_retention=collection.tombstone_retention.ToTimedelta() or CollectionInfo.tombstone_retention,
            target_recall=collection.target_recall or CollectionInfo.target_recall,
            recalls=dict(collection.recalls),
            memory_bytes=collection.memory_bytes if collection.HasField("memory_bytes") else None,
            restoring=collection.HasField("restore") and not collection.restore.is_finished,
        )


@dataclass(frozen=True)
class Node:
    """A node of the cluster."""

    address: str
    reachable: bool
    version: str
    model: str
    """The model that the node was started with."""
    device: str
    """The device that runs the model, such as `cpu` or `cuda:0`."""
    models: list[str]
    """All models that it has loaded."""

    @staticmethod
    def _from_proto(node: pb.NodeStatus) -> Node:
        models = [model.name for model in node.models if model.loaded]
        return Node(node.address, node.reachable, node.version, node.encoder.model, node.encoder.device, models)


@dataclass(frozen=True)
class Status:
    """The state of the cluster."""

    version: str
    vector_space: str
    """Vector space of the model; empty if the nodes have different models, or none responded."""
    dimension: int
    """Number of floats per embedding."""
    nodes: list[Node]
    health: str
    """`healthy`, `degraded` (something needs repair) or `unavailable` (a Raft group has no leader with a quorum)."""
    problems: list[str]
    """Why the cluster is not healthy, the most serious problem first."""
    warnings: list[str]
    """Risks that do not affect `health`, such as a quorum that depends on one zone."""

    @staticmethod
    def _from_proto(response: pb.GetClusterStatusResponse) -> Status:
        nodes = [Node._from_proto(node) for node in response.nodes]
        health = response.health
        state = pb.HealthState.Name(health.state).removeprefix("HEALTH_STATE_").lower()
        space = response.vector_space
        return Status(
            response.version, space.id, space.dimension, nodes, state, list(health.problems), list(health.warnings)
        )


@dataclass(frozen=True)
class Job:
    """A snapshot of a background job on a collection. See `Jobs`."""

    id: int
    collection: str
    kind: str
    """`backfill` (computes a field from the thumbnails), `update_matching`, `delete_matching` or `find_duplicates`."""
    field: str
    """The field that a `backfill` computes. Empty for other kinds."""
    state: str
    """`queued`, `running`, `paused`, `waiting`, `failed`, `done` or `cancelled`.

    A queued job starts when the collection's earlier jobs have ended. A waiting job is idle, and resumes automatically
    when skipped images are uploaded again, or when a background field has new images to process.
    """
    done_count: int
    """Number of changed or deleted images. For duplicate detection, the approximate number of examined images."""
    remaining_count: int
    """Approximate number of images left to process."""
    skipped_count: int
    """Number of images that cannot be processed, usually because they have no thumbnail. See `Jobs.skipped`."""
    rate: float
    """Recent images per second; 0 unless the job is running."""
    time_left: timedelta | None
    """None if there is no estimate."""
    last_error: str
    """The error that made the job fail or, for a running job, the error that it is retrying."""
    created: datetime
    ended: datetime | None
    blocking_job_id: int | None
    """While the job is queued: the job at the head of its queue. Otherwise None."""

    @property
    def _total(self) -> int:
        # All kinds except backfills include skipped images in `done_count`.
        return self.done_count + self.remaining_count + (self.skipped_count if self.kind == "backfill" else 0)

    @property
    def progress(self) -> float:
        """The fraction of images that have been processed, from 0 to 1."""
        total = self._total
        if total and self.state != "done":
            return self.done_count / total
        return 1.0 if self.state in ("done", "waiting") else 0.0

    def __repr__(self) -> str:
        operation = {"find_duplicates": "duplicates", "update_matching": "update"}.get(self.kind, "deletion")
        title = f"{self.field} for {self.collection}" if self.field else f"{operation} in {self.collection}"
        details = [
            f"queued behind job {self.blocking_job_id}" if self.blocking_job_id else self.state,
            f"{self.done_count:,} of {self._total:,} images",
            f"{self.rate:.0f}/s" if self.rate else "",
            f"{timedelta(seconds=round(self.time_left.total_seconds()))} left" if self.time_left else "",
            f"{self.skipped_count:,} skipped" if self.skipped_count else "",
            self.last_error,
        ]
        return f"job {self.id}, {title}: {', '.join(filter(None, details))}"

    @staticmethod
    def _from_proto(job: pb.Job) -> Job:
        kinds = {number: name.removeprefix("JOB_KIND_").lower() for name, number in pb.JobKind.items()}
        states = {number: name.removeprefix("JOB_STATE_").lower() for name, number in pb.JobState.items()}
        return Job(
            id=job.job_id,
            collection=job.collection,
            kind=kinds.get(job.kind, "unspecified"),
            field=job.field,
            state=states.get(job.state, "unspecified"),
            done_count=job.done_count,
            remaining_count=job.remaining_count,
            skipped_count=job.skipped_count,
            rate=job.images_per_second,
            blocking_job_id=job.blocking_job_id or None,
            time_left=job.time_left.ToTimedelta() if job.HasField("time_left") else None,
            last_error=job.last_error,
            created=to_datetime(job.create_time),
            ended=to_datetime(job.end_time) if job.HasField("end_time") else None,
        )


@dataclass(frozen=True)
class DeletedCollection:
    """A collection that was deleted, but can still be undeleted."""

    name: str
    uid: int
    """Distinguishes deleted collections that have the same name."""
    tenant: str
    """The tenant whose quota the collection still counts against."""
    images: int | None
    """Number of images just before the deletion. None if they could not be counted."""
    deleted: datetime
    purge_time: datetime
    """When the data will be removed permanently."""

    @staticmethod
    def _from_proto(collection: pb.DeletedCollection) -> DeletedCollection:
        return DeletedCollection(
            name=collection.name,
            uid=collection.uid,
            tenant=collection.tenant,
            images=collection.image_count if collection.HasField("image_count") else None,
            deleted=to_datetime(collection.delete_time),
            purge_time=to_datetime(collection.purge_time),
        )

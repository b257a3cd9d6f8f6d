"""Describes collections, jobs and the cluster. `omma.results` has these classes."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Literal, TypeAlias

from omma._proto import api_pb2 as pb
from omma._values import to_datetime

Quantization: TypeAlias = Literal["i16", "i8"]
"""The precision of the embeddings in the search index. `i8` takes half as much memory as `i16`."""

QUANTIZATIONS: Mapping[Quantization, pb.Quantization] = {
    "i16": pb.QUANTIZATION_I16,
    "i8": pb.QUANTIZATION_I8,
}


@dataclass(frozen=True)
class Field:
    """One kind of value that a collection keeps of each image, such as the embeddings of a model."""

    name: str
    kind: str
    """`vector`; `multi_vector` for regions; or `number`, `keywords` or `text`, which filters know by the field's name;
    or `attributes`."""
    source: str
    """Who computes it: `model`, `regions`, `projection`, or another source of the cluster. `supplied`: you do."""
    model: str
    """The model that computes it, if one does."""
    input: str
    """The field whose regions or projection it has, or from whose embeddings it is computed."""
    vector_space: str
    """Ends in `-whole` if the model sees all of each picture: see `CollectionFields.add_model`."""
    dimension: int
    """Number of floats per embedding; 0 if it has none."""
    ready: bool
    """False while images from before it was added may lack their values."""
    background: bool
    """Whether writes do not wait for it."""
    images: int | None
    """Number of images that have a value. Present with `CollectionInfo.images`."""
    words: tuple[str, ...] = ()
    """The tags, or the names of a map's clusters."""
    min_score: float | None = None
    """For tags: the lowest score of a word that fits."""
    labels: str = ""
    """For `mislabeled`: the attribute with the labels."""
    attributes: tuple[str, ...] = ()
    """For the kind `attributes`: the names by which filters know its values, such as `map.x`."""

    @staticmethod
    def _from_proto(f: pb.Field) -> Field:
        kind = {number: name.removeprefix("FIELD_KIND_").lower() for name, number in pb.FieldKind.items()}.get(f.kind, "")
        space, images = f.vector_space, f.image_count if f.HasField("image_count") else None
        ready = f.state == pb.FIELD_STATE_READY
        min_score = f.projection.match_threshold if f.source == "tags" else None
        rest = tuple(f.words), min_score, f.label_attribute, tuple(f.attributes)
        return Field(f.name, kind, f.source, f.model, f.input, space.id, space.dimension, ready, f.background, images, *rest)


@dataclass(frozen=True)
class CollectionInfo:
    """The properties of a collection."""

    name: str
    images: int | None
    """Number of images; None in the list of all collections."""
    vector_space: str
    """That of the default field."""
    dimension: int
    """Number of floats per embedding of the default field."""
    fields: dict[str, Field]
    """By their names, the oldest first."""
    default_field: str
    """The field that searches use unless they name others."""
    embedding_field: str
    """The field of embeddings that name none: the first one. Empty once that is dropped."""
    created: datetime
    thumbnails: bool
    """Whether the collection keeps thumbnails."""
    keep_gps: bool
    """Whether images keep where their pictures were taken."""
    image_url: str
    """URL of the original pictures, in which `{id}` stands for the image id. May be empty."""
    expiry_attribute: str
    """Attribute with the time at which an image expires. Empty if images do not expire."""
    quantization: Quantization | None
    """The precision of the embeddings in the search index; None for the server's default."""
    tenant: str = ""
    """Who is charged with the collection. Empty if it was created without credentials."""
    text_attributes: tuple[str, ...] = ()
    """Further attributes in which searches look for their words."""
    target_recall: float = 0.97
    """The share of the ten nearest images that searches should find."""
    recalls: dict[str, float] = field(default_factory=dict, compare=False)
    """The recall that the index of each field has measured, by the field's name; empty where `images` is None."""
    memory_bytes: int | None = field(default=None, compare=False)
    """Approximate memory of its indexes, ids and attributes, for one replica of each shard group; None where `images` is."""

    @staticmethod
    def _from_proto(c: pb.Collection) -> CollectionInfo:
        space, images = c.vector_space, c.image_count if c.HasField("image_count") else None
        return CollectionInfo(
            name=c.name,
            images=images,
            vector_space=space.id,
            dimension=space.dimension,
            fields={one.name: Field._from_proto(one) for one in c.fields},
            embedding_field=c.embedding_field,
            default_field=c.default_field,
            created=to_datetime(c.create_time),
            thumbnails=not c.without_thumbnails,
            keep_gps=c.keep_gps,
            image_url=c.image_url,
            expiry_attribute=c.expiry_attribute,
            quantization=next((name for name, number in QUANTIZATIONS.items() if number == c.quantization), None),
            tenant=c.tenant,
            text_attributes=tuple(c.text_attributes),
            target_recall=c.target_recall or CollectionInfo.target_recall,
            recalls=dict(c.recalls),
            memory_bytes=c.memory_bytes if c.HasField("memory_bytes") else None,
        )


@dataclass(frozen=True)
class Node:
    """A node of the cluster."""

    address: str
    reachable: bool
    version: str
    model: str
    """The model that it was started with."""
    device: str
    """The device that runs the model, such as `cpu` or `cuda:0`."""
    models: list[str]
    """All models that it has loaded."""

    @staticmethod
    def _from_proto(n: pb.NodeStatus) -> Node:
        models = [model.name for model in n.models if model.loaded]
        return Node(n.address, n.reachable, n.version, n.encoder.model, n.encoder.device, models)


@dataclass(frozen=True)
class Status:
    """The state of the cluster."""

    version: str
    vector_space: str
    """Vector space of the model; empty if the nodes have different models, or none answered."""
    dimension: int
    """Number of floats per embedding."""
    nodes: list[Node]
    healthy: bool
    """Whether all nodes are reachable, all groups have a leader, and all replicas agree."""

    @staticmethod
    def _from_proto(response: pb.GetClusterStatusResponse) -> Status:
        nodes = [Node._from_proto(node) for node in response.nodes]
        groups_healthy = all(g.leader_node_id and g.agreement != pb.AGREEMENT_DIFFERENT for g in response.groups)
        healthy = groups_healthy and all(node.reachable for node in nodes)
        space = response.vector_space
        return Status(response.version, space.id, space.dimension, nodes, healthy)


@dataclass(frozen=True)
class Job:
    """Long work of the cluster on the images of a collection, as it stood when it was read. See `Jobs`."""

    id: int
    collection: str
    kind: str
    """`backfill` computes the values of a field from the thumbnails; `update_matching` and `delete_matching` work by
    a filter; `find_duplicates` puts duplicates into groups."""
    field: str
    """The field that the job is for; empty for other kinds than `backfill`."""
    state: str
    """`queued`, `running`, `paused`, `waiting`, `failed`, `done` or `cancelled`. A queued job starts when earlier jobs of
    its collection have ended. A waiting job has done all that it can for now, and goes on by itself: it waits for the
    pictures of skipped images, or follows the writes for a model in the background."""
    done: int
    """Images that the job has dealt with. May be too low if a node has failed meanwhile."""
    remaining: int
    """Approximate number of images that it has yet to deal with."""
    skipped: int
    """Images that it cannot deal with, mostly for lack of a thumbnail. `Jobs.skipped` lists them."""
    rate: float
    """Recent images per second; 0 unless the job is running."""
    time_left: timedelta | None
    """None if there is no estimate."""
    last_error: str
    """Why the job has failed. While it runs: why its latest steps failed, if they did; it tries again."""
    created: datetime
    ended: datetime | None
    blocking_job_id: int | None
    """While the job is queued: the job at the head of its queue. Otherwise None."""

    @property
    def _total(self) -> int:
        # Only a job that backfills a field does not count its skipped images as done.
        return self.done + self.remaining + (self.skipped if self.kind == "backfill" else 0)

    @property
    def progress(self) -> float:
        """The share of the images that the job has dealt with, from 0 to 1."""
        total = self._total
        return self.done / total if total and self.state != "done" else float(self.state in ("done", "waiting"))

    def __repr__(self) -> str:
        work = {"find_duplicates": "duplicates", "update_matching": "update"}.get(self.kind, "deletion")
        what = f"{self.field} for {self.collection}" if self.field else f"{work} in {self.collection}"
        facts = [
            f"queued behind job {self.blocking_job_id}" if self.blocking_job_id else self.state,
            f"{self.done:,} of {self._total:,} images",
            f"{self.rate:.0f}/s" if self.rate else "",
            f"{timedelta(seconds=round(self.time_left.total_seconds()))} left" if self.time_left else "",
            f"{self.skipped:,} skipped" if self.skipped else "",
            self.last_error,
        ]
        return f"job {self.id}, {what}: {', '.join(filter(None, facts))}"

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
            done=job.done_count,
            remaining=job.remaining_count,
            skipped=job.skipped_count,
            rate=job.images_per_second,
            blocking_job_id=job.blocking_job_id or None,
            time_left=job.time_left.ToTimedelta() if job.HasField("time_left") else None,
            last_error=job.last_error,
            created=to_datetime(job.create_time),
            ended=to_datetime(job.end_time) if job.HasField("end_time") else None,
        )

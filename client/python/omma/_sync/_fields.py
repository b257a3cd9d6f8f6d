# Generated from omma/aio/_fields.py by `generate`. Do not edit.
"""Adds and drops fields, and uploads their models to the cluster."""

from __future__ import annotations

import os
import time
import warnings
from collections.abc import Iterable, Mapping
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Any

from omma import _model_files
from omma._classes import Classes
from omma._exploration import new_field
from omma._images import new_image, pack_query_sample
from omma._progress import ProgressLine
from omma._proto import api_pb2 as pb
from omma._settings import Backoff, new_request_id
from omma._values import MAX_DIMENSION, check_positive_int, check_string, to_string_list
from omma._sync._connection import Connection
from omma._sync._jobs import Jobs
from omma._sync._matrices import CollectionEmbeddings
from omma.errors import AccessError, AlreadyExistsError, DeadlineError, UnavailableError, invalid_argument
from omma.results import CollectionInfo, Job

# Seconds that the nodes may take to download and load a model.
_MODEL_LOAD_TIMEOUT = 3600
# Seconds that the server may take to embed tag names, or to compute a 2D map of the embeddings.
_SLOW_ADD_FIELD_TIMEOUT = 300
# The maximum number of upload requests per file that may fail to make progress.
_MAX_UPLOAD_STALLS = 10
_MAX_UPSERT_IMAGES = 256


class CollectionFields(CollectionEmbeddings):
    """The `Collection` methods that manage fields. A collection has up to 16, which `CollectionInfo.fields` lists."""

    def add_model(
        self,
        model: str | os.PathLike[str],
        *,
        name: str = "",
        as_published: bool = False,
        prefilter: bool = False,
        labels: Iterable[str] = (),
        min_score: float | None = None,
        query_sample: Any = None,
        background: bool = False,
        wait: bool = True,
        progress: bool | None = None,
    ) -> Job:
        """Adds a model without downtime. A backfill job computes its embeddings from the thumbnails.

        When the backfill is complete, the model becomes the default for searches. Call this again to resume a cancelled
        job.

        - `model`: a model folder, or the name of a model that is in the cluster, built in, or downloaded by `omma model
          get`, such as `siglip2`. Uploading a new model requires cluster admin permission.
        - `name`: the name of the new field. Default: the model's name.
        - `as_published`: use the publisher's preprocessing, which is usually a center crop. This is faster, and
          compatible with embeddings from other programs. By default, the whole image is embedded.
        - `prefilter`: only for the `ocr` model, which reads the original files. Skips images whose thumbnail shows no
          text. This is much faster, but misses small text.
        - `labels`, `min_score`: only for a detector such as `owlvit`: the objects to detect, and their lowest score
          (default: 0.2). The field is named `objects` by default. See `Image.objects`.
        - `query_sample`: the embeddings of typical queries: see `Client.collection`.
        - `background`: compute embeddings in the background instead of during writes. `Hits.missing_counts` shows the
          backlog.
        - `wait`: whether to wait for the job, as `Jobs.wait` does.
        - `progress`: whether to show progress. Default: in terminals and in notebooks.

        Returns the job. Warns about images without a thumbnail, which you must `ingest` again. Raises NotFoundError if
        there is no such model, and PreconditionError if the nodes cannot run it.
        """
        # Check that the collection exists before uploading the model.
        self._info()
        field = pb.Field(name=check_string("name=", name), background=background)
        if prefilter:
            field.ocr.prefilter = True
        object_labels = to_string_list("labels=", labels)
        if object_labels or min_score is not None:
            field.objects.CopyFrom(pb.ObjectSettings(labels=object_labels, min_score=min_score))

        field.model = ensure_model(self._connection, model, progress)
        if as_published:
            field.vector_space.CopyFrom(_model_space(self._connection, field.model))
        if query_sample is not None:
            set_query_sample(self._connection, field, query_sample)
        return self._add_and_backfill(field, wait, progress)

    def add_regions(
        self, *, objects_field: str = "", background: bool = False, wait: bool = True, progress: bool | None = None
    ) -> Job:
        """Indexes regions of each image, so that searches find objects within images. `Hit.box` gives their position.
        Writes take about five times as long, and the index needs ten times as much memory.

        The default model embeds the regions, and a job backfills existing images. The regions are the detected objects
        in `objects_field`, or else a grid. See `add_model` for the other arguments and the result.
        """
        field = pb.Field(source="regions", background=background)
        if objects_field:
            field.regions.objects_field = check_string("objects_field=", objects_field)
        return self._add_and_backfill(field, wait, progress)

    def drop_regions(self) -> CollectionInfo:
        """Drops the regions of all models, if there are any."""
        info = self._info()
        for name in [field.name for field in info.fields.values() if field.source == "regions"]:
            info = self.drop_field(name)
        return info

    def _add_and_backfill(self, field: pb.Field, wait: bool, progress: bool | None, stacklevel: int = 3) -> Job:
        job_id = (self._add(field)).job_id
        jobs = Jobs(self._connection)
        job = (jobs.wait(job_id, progress=progress) if wait else jobs.get(job_id))
        if wait and job.skipped_count:
            advice = "ingest their files again, and the job resumes automatically"
            message = f"{job.field} has no value for {job.skipped_count:,} images, which have no usable thumbnail"
            warnings.warn(f"{message}: {advice}", stacklevel=stacklevel)
        return job

    def add_field(
        self,
        name: str,
        dimension: int | None = None,
        *,
        vector_space: str = "",
        query_sample: Any = None,
        source: str = "",
        input: str = "",
        tags: Classes = (),
        cluster_names: Iterable[str] = (),
        labels: str = "",
        min_score: float | None = None,
        background: bool = False,
        wait: bool = True,
        progress: bool | None = None,
    ) -> CollectionInfo:
        """Adds a field that Omma computes, or one for the embeddings of a model that you run yourself.

        - `name`: the field's name, which follows the same rules as a collection name. Filters refer to the field by
          this name.
        - `dimension`: the dimension of your own embeddings, 1 to 8192. Send them with `update_embeddings` and `upsert`.
        - `vector_space`: an ID for the model that computed your embeddings. Default: the field's name.
        - `query_sample`: with `dimension`, the embeddings of typical queries: see `Client.collection`.
        - `source`: what computes the values, such as `tags` or `sharpness`. Default: the field's name. A job backfills
          existing images: see `add_model` for `background`, `wait` and `progress`.
        - `input`, `tags`, `cluster_names`, `labels`, `min_score`: the settings of the sources `tags`, `map`, `outlier`
          and `mislabeled`. `CollectionExploration` explains them, and returns the values as tables.
        """
        source = source or (name if dimension is None else "")
        settings = self._tag_settings(name, tags, input)
        field = new_field(
            name, source, input=input, tags=settings, cluster_names=cluster_names, labels=labels, min_score=min_score
        )
        field.background = background
        if dimension is None:
            if query_sample is not None:
                raise invalid_argument("query_sample= needs dimension=")
            self._add_and_backfill(field, wait, progress)
            return self._info()

        field.vector_space.id = check_string("vector_space=", vector_space) or name
        field.vector_space.dimension = check_positive_int("dimension", dimension, MAX_DIMENSION)
        if query_sample is not None:
            set_query_sample(self._connection, field, query_sample)
        return CollectionInfo._from_proto((self._add(field)).collection)

    def _tag_settings(self, name: str, tags: Classes, input: str) -> pb.TagSettings | None:
        """Returns the settings of the tags field `name`, without unknown tags. Returns None if `tags` is empty."""
        tags = tags if isinstance(tags, Mapping) else to_string_list("tags=", tags)
        if not tags:
            return None

        info = self._info()
        existing = info.fields.get(name)
        # Names can refer to the tags of an existing field, which may have been defined by descriptions or embeddings.
        if existing and not isinstance(tags, Mapping) and {*tags} <= {*existing.tags}:
            return pb.TagSettings(names=tags)

        # Like the server, replace a default field that is a learned projection with its input.
        default_input = (existing or info.fields[info.default_field]).input or info.default_field
        embedded = self._embed_classes(tags, input or default_input, stacklevel=4)
        return embedded.to_tag_settings(tags)

    def _add(self, field: pb.Field) -> pb.AddFieldResponse:
        request = pb.AddFieldRequest(collection=self.name, field=field, request_id=new_request_id())
        min_timeout = _SLOW_ADD_FIELD_TIMEOUT if field.source in ("tags", "map") else 0
        return self._connection.call(
            "CollectionService/AddField", request, pb.AddFieldResponse, min_timeout=min_timeout
        )

    def drop_field(self, name: str) -> CollectionInfo:
        """Drops a field with its values, which frees disk and memory. `name` is a key of `CollectionInfo.fields`.
        Raises PreconditionError if it is the default, and no other field is ready to take its place.
        """
        request = pb.DropFieldRequest(collection=self.name, field=check_string("the name", name))
        request.request_id = new_request_id()
        response = self._connection.call("CollectionService/DropField", request, pb.DropFieldResponse)
        return CollectionInfo._from_proto(response.collection)

    def update_embeddings(self, field: str, embeddings: Mapping[str, Any] | Iterable[tuple[str, Any]]) -> None:
        """Sets one field of stored images to embeddings that you computed. Other fields and attributes are unchanged.

        - `embeddings`: a dict from IDs to embeddings, or any number of such pairs.

        Raises the first error, such as NotFoundError for an ID; other images may have been updated by then.
        """
        pairs = iter(embeddings.items() if isinstance(embeddings, Mapping) else embeddings)
        while batch := [*islice(pairs, _MAX_UPSERT_IMAGES)]:
            images = [new_image(id, None, {"embeddings": {field: values}}) for id, values in batch]
            for image in images:
                image.update_mask.append(field)
            self._upsert_many(images)


def list_models(connection: Connection) -> pb.ListModelsResponse:
    """Returns the cluster's models."""
    return connection.call("ModelService/ListModels", pb.ListModelsRequest(), pb.ListModelsResponse)


def _model_space(connection: Connection, name: str) -> pb.VectorSpace:
    models = (list_models(connection)).models
    return next(model.vector_space for model in models if model.name == name)


def set_query_sample(connection: Connection, field: pb.Field, queries: Any) -> None:
    """Sets the query sample of a new field, which must have a vector space or one of the cluster's models."""
    dimension = field.vector_space.dimension or (_model_space(connection, field.model)).dimension
    field.query_sample.data = pack_query_sample(queries, dimension)


def ensure_model(connection: Connection, model: str | os.PathLike[str], progress: bool | None) -> str:
    """Uploads and loads a model unless the cluster already has it. Returns its name in the cluster."""
    if not model or not isinstance(model, (str, os.PathLike)):
        raise invalid_argument(f"a model must be a name or a folder, not {model!r:.60}")

    name = _model_files.name_in_cluster(model)
    folder = _model_files.local_folder(model)
    listing = list_models(connection)
    existing = next((candidate for candidate in listing.models if candidate.name == name), None)

    # If the caller passed a model name, reuse the cluster's model with that name. For a folder or a repository,
    # compare the files instead, because different folders or repositories can map to the same name.
    if existing and not folder and model in (name, _model_files.RECOMMENDED_MODELS.get(name)):
        return name
    if not folder and model not in _model_files.BUILT_IN_MODELS:
        folder = _model_files.downloaded_folder(model)

    files = _model_files.list_model_files(folder) if folder else []
    for candidate in listing.models:
        if files and [*candidate.files] == files:
            # Restore any files that the nodes have lost. This is optional, because the caller may lack upload
            # permission.
            with suppress(AccessError):
                for file in files:
                    _upload(connection, Path(folder or "", file.path), file, ProgressLine(enabled=False))
            return candidate.name

    # Detect a name conflict before uploading. The model that the nodes were started with has no file list, so a
    # conflict with that model is left for the server to detect.
    if existing and existing.files:
        message = f"the cluster has a model {name} with other files"
        advice = f"pass {name!r} to use that one, or give the folder another name"
        raise AlreadyExistsError(message, code="ALREADY_EXISTS", reason="MODEL_EXISTS", advice=advice)

    progress_line = ProgressLine(progress)
    try:
        for file in files:
            _upload(connection, Path(folder or "", file.path), file, progress_line)
        _load(connection, pb.LoadModelRequest(model=name, files=files), progress_line)
    finally:
        progress_line.clear()
    return name


def _upload(connection: Connection, path: Path, file: pb.ModelFile, progress_line: ProgressLine) -> None:
    """Uploads the missing part of a file. The first request has no data, and returns the offset to resume from."""
    request = pb.UploadModelFileRequest(digest=file.digest, size_bytes=file.size_bytes)
    stall_count = 0
    while stall_count <= _MAX_UPLOAD_STALLS:
        response = connection.call("ModelService/UploadModelFile", request, pb.UploadModelFileResponse)
        if response.received_bytes == file.size_bytes:
            return
        if response.received_bytes <= request.offset:
            stall_count += 1
        request.offset = response.received_bytes
        request.data = _model_files.read_chunk(path, request.offset)
        progress_line.show(f"uploading {file.path}: {request.offset / 1e6:,.0f} of {file.size_bytes / 1e6:,.0f} MB")

    advice = "check that the file does not change, and that the nodes stay up; then try again"
    raise UnavailableError(f"the upload of {path} is making no progress", code="UNAVAILABLE", advice=advice)


def _load(connection: Connection, request: pb.LoadModelRequest, progress_line: ProgressLine) -> None:
    backoff = Backoff(initial=0.05, maximum=1)
    deadline = time.monotonic() + _MODEL_LOAD_TIMEOUT
    while time.monotonic() < deadline:
        response = connection.call("ModelService/LoadModel", request, pb.LoadModelResponse)
        if response.HasField("model"):
            return
        progress_line.show(f"{response.loaded_count} of {response.node_count} nodes have loaded {request.model}")
        connection.pause(backoff.next_delay())

    message = f"the nodes have not loaded {request.model} within {_MODEL_LOAD_TIMEOUT} s"
    raise DeadlineError(message, code="DEADLINE_EXCEEDED", advice="see their logs, then try again")

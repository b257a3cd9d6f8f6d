# Generated from omma/aio/_fields.py by `generate`. Do not edit.
"""Adds and drops the fields of collections, and hands their models to the cluster."""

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
from omma._exploring import Words, new_field
from omma._pictures import new_image
from omma._progress import ProgressLine
from omma._proto import api_pb2 as pb
from omma._settings import Backoff, new_request_id
from omma._values import MAX_DIMENSION, check_number, check_text
from omma._sync._calls import CollectionCalls
from omma._sync._connection import Connection
from omma._sync._jobs import Jobs
from omma.errors import AccessError, AlreadyExistsError, DeadlineError, UnavailableError, invalid_argument
from omma.results import CollectionInfo, Job

# Seconds that the nodes may take to get and load a model.
_MAX_LOADING = 3600
# Seconds that the server may take to embed the words of tags, or to lay out a map.
_TIME_FOR_WEIGHTS = 300
# How often the upload of a file may fail to advance.
_MAX_SETBACKS = 10
_MAX_UPSERT_IMAGES = 256


class CollectionFields(CollectionCalls):
    """The methods of a `Collection` that concern its fields. It has up to 16: `CollectionInfo.fields` lists them."""

    def add_model(
        self,
        model: str | os.PathLike[str],
        *,
        name: str = "",
        as_published: bool = False,
        gated: bool = False,
        background: bool = False,
        wait: bool = True,
        progress: bool | None = None,
    ) -> Job:
        """Adds a model while the collection answers. A job computes its embeddings from the thumbnails. Once the model has
        seen every image, it is the default of searches. Call this again to go on after the job was cancelled.

        - `model`: the name of one of the cluster's models, of a built-in one, or of one that the command `omma model get`
          has fetched, such as `siglip2`; or a model's folder. Only an admin of the cluster may hand it a new model.
        - `name`: that of the new field; the model's by default.
        - `as_published`: show the model pictures as its publisher does, which for most models is only their middle. That
          is faster, and fits embeddings that other programs have computed with it. By default it sees all of each picture.
        - `gated`: for `ocr`, which reads the text in pictures and needs these again: skip those whose thumbnail shows none.
        - `background`: writes do not wait for this model. The job follows them, and `Hits.missing_counts` says how far.
        - `wait`: whether to wait for the job, as `Jobs.wait` does.
        - `progress`: whether to show progress. Default: at a terminal and in notebooks.

        Returns the job. Warns of images that have no thumbnail: `ingest` sends their pictures again. Raises NotFoundError if
        there is no such model, and PreconditionError if the nodes cannot run it.
        """
        # A misspelled collection should not cost an upload.
        self._info()
        field = pb.Field(name=check_text("name=", name), background=background, gated=gated)
        field.model = provide(self._connection, model, progress)
        if as_published:
            models = (list_models(self._connection)).models
            field.vector_space.CopyFrom(next(one.vector_space for one in models if one.name == field.model))
        return self._fill(field, wait, progress)

    def add_regions(self, *, background: bool = False, wait: bool = True, progress: bool | None = None) -> Job:
        """Also stores regions of each picture, so that a thing is found inside it: `Hit.box` says where. Storing then takes
        about five times as long, and the index ten times the memory.

        The default model embeds them, and a job fills in those of stored images: `Hits.missing_counts` says how far
        it is. The arguments and the result are those of `add_model`.
        """
        return self._fill(pb.Field(source="regions", background=background), wait, progress)

    def drop_regions(self) -> CollectionInfo:
        """Drops the regions of all models, if there are any."""
        info = self._info()
        for name in [field.name for field in info.fields.values() if field.source == "regions"]:
            info = self.drop_field(name)
        return info

    def _fill(self, field: pb.Field, wait: bool, progress: bool | None, stacklevel: int = 3) -> Job:
        job_id, jobs = (self._add(field)).job_id, Jobs(self._connection)
        job = (jobs.wait(job_id, progress=progress) if wait else jobs.get(job_id))
        if wait and job.skipped:
            advice = "ingest their pictures again; the job then goes on by itself"
            unseen = f"{job.field} has not seen {job.skipped:,} images, for which no thumbnail will do"
            warnings.warn(f"{unseen}: {advice}", stacklevel=stacklevel)
        return job

    def add_field(
        self,
        name: str,
        dimension: int | None = None,
        *,
        vector_space: str = "",
        source: str = "",
        input: str = "",
        words: Words = (),
        labels: str = "",
        min_score: float | None = None,
        background: bool = False,
        wait: bool = True,
        progress: bool | None = None,
    ) -> CollectionInfo:
        """Adds a field that Omma computes, or one for the embeddings of a model that you run yourself.

        - `name`: as that of a collection. Filters know a number by it.
        - `dimension`: the number of floats of your own embeddings, 1 to 8192. Send them with `update_embeddings` and `put`.
        - `vector_space`: the id of what has computed these; the field's name by default.
        - `source`: what computes the field otherwise; its name by default. The error for an unknown one lists them. A job
          fills it in for the stored images: the other arguments are those of `add_model`.
        - `input`, `words`, `labels`, `min_score`: the settings of the sources `tags`, `map`, `outlier` and `mislabeled`.
          `CollectionExploring` explains them, and returns the values as tables.
        """
        source = source or (name if dimension is None else "")
        field = new_field(name, source, input=input, words=words, labels=labels, min_score=min_score)
        field.background = background
        if dimension is None:
            self._fill(field, wait, progress)
            return self._info()
        field.vector_space.id = check_text("vector_space=", vector_space) or name
        field.vector_space.dimension = check_number("dimension", dimension, MAX_DIMENSION)
        return CollectionInfo._from_proto((self._add(field)).collection)

    def _add(self, field: pb.Field) -> pb.AddFieldResponse:
        request = pb.AddFieldRequest(collection=self.name, field=field, request_id=new_request_id())
        least = _TIME_FOR_WEIGHTS if field.source in ("tags", "map") else 0
        return self._connection.call("CollectionService/AddField", request, pb.AddFieldResponse, min_timeout=least)

    def drop_field(self, name: str) -> CollectionInfo:
        """Drops a field with its values, which frees disk and memory. `name` is a key of `CollectionInfo.fields`. Raises
        PreconditionError if it is the default, and no other field is ready to take its place.
        """
        request = pb.DropFieldRequest(collection=self.name, field=check_text("the name", name))
        request.request_id = new_request_id()
        response = self._connection.call("CollectionService/DropField", request, pb.DropFieldResponse)
        return CollectionInfo._from_proto(response.collection)

    def update_embeddings(self, field: str, embeddings: Mapping[str, Any] | Iterable[tuple[str, Any]]) -> None:
        """Gives stored images the embeddings of a model that you run yourself, and leaves all else of them as it is.

        - `embeddings`: a dict from ids to embeddings, or any number of such pairs.

        Raises the first error, such as NotFoundError for an id; other images may have got their embeddings by then.
        """
        pairs = iter(embeddings.items() if isinstance(embeddings, Mapping) else embeddings)
        while batch := [*islice(pairs, _MAX_UPSERT_IMAGES)]:
            images = [new_image(id, None, {"embeddings": {field: values}}) for id, values in batch]
            for image in images:
                image.update_mask.append(field)
            self._put_many(images)


def list_models(connection: Connection) -> pb.ListModelsResponse:
    """Returns the cluster's models."""
    return connection.call("ModelService/ListModels", pb.ListModelsRequest(), pb.ListModelsResponse)


def provide(connection: Connection, model: str | os.PathLike[str], progress: bool | None) -> str:
    """Hands a model to the cluster, unless that has it. Returns its name there."""
    if not model or not isinstance(model, (str, os.PathLike)):
        raise invalid_argument(f"a model must be a name or a folder, not {model!r:.60}")
    name, folder = _model_files.name_in_cluster(model), _model_files.own_folder(model)
    listed = list_models(connection)
    known = next((one for one in listed.models if one.name == name), None)
    # Folders, and repositories of different owners, may have the same name: only their files can tell.
    if known and not folder and model in (name, _model_files.RECOMMENDED.get(name)):
        return name
    if not folder and model not in _model_files.BUILT_IN:
        folder = _model_files.fetched_folder(model)
    files = _model_files.describe(folder) if folder else []
    for one in listed.models:
        if files and [*one.files] == files:
            # The nodes may have lost files. Using a model needs no right to send them.
            with suppress(AccessError):
                for file in files:
                    _upload(connection, Path(folder or "", file.path), file, ProgressLine(False))
            return one.name
    # The files of the model that the nodes were started with are not known, so the cluster decides about that one.
    if known and known.files:
        message = f"the cluster has a model {name} with other files"
        advice = f"pass {name!r} to use that one, or give the folder another name"
        raise AlreadyExistsError(message, code="ALREADY_EXISTS", reason="MODEL_EXISTS", advice=advice)
    line = ProgressLine(progress)
    try:
        for file in files:
            _upload(connection, Path(folder or "", file.path), file, line)
        _load(connection, pb.LoadModelRequest(model=name, files=files), line)
    finally:
        line.clear()
    return name


def _upload(connection: Connection, path: Path, file: pb.ModelFile, line: ProgressLine) -> None:
    """Sends what the cluster lacks of a file. The first call has no data, and asks where to begin."""
    request, setbacks = pb.UploadModelFileRequest(digest=file.digest, size_bytes=file.size_bytes), 0
    while setbacks <= _MAX_SETBACKS:
        response = connection.call("ModelService/UploadModelFile", request, pb.UploadModelFileResponse)
        if response.received_bytes == file.size_bytes:
            return
        setbacks += response.received_bytes <= request.offset
        request.offset = response.received_bytes
        request.data = _model_files.read_part(path, request.offset)
        line.show(f"uploading {file.path}: {request.offset / 1e6:,.0f} of {file.size_bytes / 1e6:,.0f} MB")
    advice = "check that the file does not change, and that the nodes stay up; then try again"
    raise UnavailableError(f"the upload of {path} does not advance", code="UNAVAILABLE", advice=advice)


def _load(connection: Connection, request: pb.LoadModelRequest, line: ProgressLine) -> None:
    backoff, deadline = Backoff(0.05, 1), time.monotonic() + _MAX_LOADING
    while time.monotonic() < deadline:
        response = connection.call("ModelService/LoadModel", request, pb.LoadModelResponse)
        if response.HasField("model"):
            return
        line.show(f"{response.loaded_count} of {response.node_count} nodes have loaded {request.model}")
        connection.pause(backoff.next_delay())
    message = f"the nodes have not loaded {request.model} within {_MAX_LOADING} s"
    raise DeadlineError(message, code="DEADLINE_EXCEEDED", advice="see their logs, then try again")

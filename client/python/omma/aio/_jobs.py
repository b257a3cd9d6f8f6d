"""Shows and controls the long work of the cluster."""

from __future__ import annotations

import builtins
import time
from collections.abc import AsyncIterator

from omma._progress import ProgressLine
from omma._proto import api_pb2 as pb
from omma._settings import Backoff, new_request_id
from omma.aio._connection import Connection
from omma.errors import DeadlineError, PreconditionError, invalid_argument
from omma.results import Job

# Most seconds that a waiting job gets to notice new pictures.
_WAKE_TIME = 10


class Jobs:
    """The jobs of a cluster: `Client.jobs`. `add_model`, `delete(filter=…)` and `duplicates.find` start them. A job runs at
    a lower priority than requests, and goes on after a node has failed, whether or not a program waits for it.

    The methods take a `Job` or its id. They raise NotFoundError if the job does not exist, or ended long ago.
    """

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def list(self, collection: str = "") -> builtins.list[Job]:
        """Returns the jobs that have not ended and the latest 100 that have, the newest first: all, or a collection's."""
        request = pb.ListJobsRequest(collection=collection)
        response = await self._connection.call("JobService/ListJobs", request, pb.ListJobsResponse)
        return [Job._from_proto(job) for job in response.jobs]

    async def get(self, job: Job | int) -> Job:
        """Returns a job as it stands now."""
        response = await self._connection.call("JobService/GetJob", pb.GetJobRequest(job_id=_id(job)), pb.GetJobResponse)
        self._connection.session.record(response.job.session_token)
        return Job._from_proto(response.job)

    async def skipped(self, job: Job | int) -> AsyncIterator[tuple[str, str]]:
        """Yields the ids of the images that a job has skipped, each with `no_thumbnail`, `needs_content`, `no_embedding`
        or `unusable`.
        """
        reasons = {number: name.removeprefix("SKIP_REASON_").lower() for name, number in pb.SkipReason.items()}
        request = pb.ListSkippedImagesRequest(job_id=_id(job), page_size=1000)
        while True:
            page = await self._connection.call("JobService/ListSkippedImages", request, pb.ListSkippedImagesResponse)
            for image in page.images:
                yield image.id, reasons.get(image.reason, "unspecified")
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token

    async def wait(self, job: Job | int, *, timeout: float | None = None, progress: bool | None = None) -> Job:
        """Waits until a job is done, cancelled, or has done all that it can for now. Returns it: see `Job.state`. A queued
        or paused job is waited for, too. Raises PreconditionError if the job fails.

        - `timeout`: seconds after which DeadlineError is raised. The job goes on.
        - `progress`: whether to show progress. Default: at a terminal and in notebooks.
        """
        line, backoff, started = ProgressLine(progress), Backoff(0.05, 1), time.monotonic()
        try:
            waits_since = None
            while (now := await self.get(job)).state in ("queued", "running", "paused", "waiting"):
                if now.state == "waiting":
                    waits_since = waits_since or time.monotonic()
                    if time.monotonic() - waits_since >= _WAKE_TIME or await self._is_up_to_date(now):
                        break
                if timeout is not None and time.monotonic() - started >= timeout:
                    advice = f"it goes on; wait again with db.jobs.wait({now.id})"
                    raise DeadlineError(f"after {timeout:g} s, {now}", code="DEADLINE_EXCEEDED", advice=advice)
                line.show(repr(now))
                await self._connection.pause(backoff.next_delay())
            if now.state == "failed":
                advice = f"remove the cause, then start it again with db.jobs.resume({now.id})"
                raise PreconditionError(repr(now), code="FAILED_PRECONDITION", reason="JOB_FAILED", advice=advice)
            return now
        finally:
            line.clear()

    async def _is_up_to_date(self, job: Job) -> bool:
        """Whether a waiting job has noticed the latest writes: only the images that it has skipped lack its field."""
        request = pb.GetCollectionRequest(collection=job.collection)
        response = await self._connection.call("CollectionService/GetCollection", request, pb.GetCollectionResponse)
        collection = response.collection
        counts = {field.name: field.image_count for field in collection.fields}
        for field in collection.fields:
            if field.name == job.field:
                # A job does not count images that lack the embeddings of its input, not even as skipped.
                total = counts[field.input] if field.input and field.source != "regions" else collection.image_count
                lacking = max(total - field.image_count, 0)
                return lacking == job.skipped and (lacking > 0 or field.state == pb.FIELD_STATE_READY)
        return True

    async def pause(self, job: Job | int) -> Job:
        """Pauses a job, within about two seconds. Raises PreconditionError if it has ended."""
        request = pb.PauseJobRequest(job_id=_id(job), request_id=new_request_id())
        return Job._from_proto((await self._connection.call("JobService/PauseJob", request, pb.PauseJobResponse)).job)

    async def resume(self, job: Job | int) -> Job:
        """Resumes a job where it was paused, or where it has failed. Raises PreconditionError if it has ended."""
        request = pb.ResumeJobRequest(job_id=_id(job), request_id=new_request_id())
        return Job._from_proto((await self._connection.call("JobService/ResumeJob", request, pb.ResumeJobResponse)).job)

    async def cancel(self, job: Job | int) -> Job:
        """Ends a job for good. What it has done stays done, and `add_model` goes on from there."""
        request = pb.CancelJobRequest(job_id=_id(job), request_id=new_request_id())
        return Job._from_proto((await self._connection.call("JobService/CancelJob", request, pb.CancelJobResponse)).job)


def _id(job: Job | int) -> int:
    if isinstance(job, Job):
        return job.id
    if not isinstance(job, int) or not 0 < job < 2**64:
        raise invalid_argument(f"pass a job or its id, not {job!r:.60}")
    return job

# Generated from omma/aio/_jobs.py by `generate`. Do not edit.
"""Lists and controls background jobs."""

from __future__ import annotations

import builtins
import time
from collections.abc import Iterator

from omma._progress import ProgressLine
from omma._proto import api_pb2 as pb
from omma._settings import Backoff, new_request_id
from omma._sync._connection import Connection
from omma.errors import DeadlineError, PreconditionError, invalid_argument
from omma.results import Job

# A job in the state `waiting` is idle until new images arrive. It notices them within this many seconds.
_WAKE_TIMEOUT = 10


class Jobs:
    """The jobs of a cluster: `Client.jobs`. `add_model`, `delete(filter=…)` and `duplicates.find` start them. A job
    runs at a lower priority than requests, and survives node failures, whether or not a program waits for it.

    The methods take a `Job` or its ID. They raise NotFoundError if the job does not exist, or ended long ago.
    """

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def list(self, collection: str = "") -> builtins.list[Job]:
        """Returns all active jobs and the 100 most recently ended jobs, newest first, optionally for one collection."""
        request = pb.ListJobsRequest(collection=collection)
        response = self._connection.call("JobService/ListJobs", request, pb.ListJobsResponse)
        return [Job._from_proto(job) for job in response.jobs]

    def get(self, job: Job | int) -> Job:
        """Returns the current state of a job."""
        response = self._connection.call("JobService/GetJob", pb.GetJobRequest(job_id=_job_id(job)), pb.GetJobResponse)
        self._connection.session.record(response.job.session_token)
        return Job._from_proto(response.job)

    def skipped(self, job: Job | int) -> Iterator[tuple[str, str]]:
        """Yields `(id, reason)` for each image that a job has skipped. The reason is `no_thumbnail`, `needs_content`
        (the image file must be uploaded again), `no_embedding` or `unusable`.
        """
        reasons = {number: name.removeprefix("SKIP_REASON_").lower() for name, number in pb.SkipReason.items()}
        request = pb.ListSkippedImagesRequest(job_id=_job_id(job), page_size=1000)
        while True:
            page = self._connection.call("JobService/ListSkippedImages", request, pb.ListSkippedImagesResponse)
            for image in page.images:
                yield image.id, reasons.get(image.reason, "unspecified")
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token

    def wait(self, job: Job | int, *, timeout: float | None = None, progress: bool | None = None) -> Job:
        """Blocks until a job is `done`, `cancelled`, or `waiting` with no work left, and returns it.

        Keeps waiting while the job is queued or paused. Raises PreconditionError if it fails.

        - `timeout`: seconds after which DeadlineError is raised. The job continues.
        - `progress`: whether to show progress. Default: in terminals and in notebooks.
        """
        progress_line = ProgressLine(progress)
        backoff = Backoff(initial=0.05, maximum=1)
        started = time.monotonic()
        try:
            waiting_since = None
            while (current := self.get(job)).state in ("queued", "running", "paused", "waiting"):
                if current.state == "waiting":
                    waiting_since = waiting_since or time.monotonic()
                    if time.monotonic() - waiting_since >= _WAKE_TIMEOUT or self._is_up_to_date(current):
                        break
                if timeout is not None and time.monotonic() - started >= timeout:
                    advice = f"the job is still running; wait again with db.jobs.wait({current.id})"
                    raise DeadlineError(f"after {timeout:g} s, {current}", code="DEADLINE_EXCEEDED", advice=advice)

                progress_line.show(repr(current))
                self._connection.pause(backoff.next_delay())

            if current.state == "failed":
                advice = f"fix the cause, then resume it with db.jobs.resume({current.id})"
                raise PreconditionError(repr(current), code="FAILED_PRECONDITION", reason="JOB_FAILED", advice=advice)
            return current
        finally:
            progress_line.clear()

    def _is_up_to_date(self, job: Job) -> bool:
        """Whether a waiting job has caught up, which means that every image either has the job's field or was skipped."""
        request = pb.GetCollectionRequest(collection=job.collection)
        response = self._connection.call("CollectionService/GetCollection", request, pb.GetCollectionResponse)
        collection = response.collection
        counts = {field.name: field.image_count for field in collection.fields}

        for field in collection.fields:
            if field.name == job.field:
                # If the field is derived from another field, the job ignores images that lack that input field.
                # A "regions" field, which embeds parts of each image, is an exception: it covers all images.
                total = counts[field.input] if field.input and field.source != "regions" else collection.image_count
                missing_count = max(total - field.image_count, 0)
                # Every image without a value must have been skipped. If all have a value, the field must also be ready.
                return missing_count == job.skipped_count and (missing_count > 0 or field.state == pb.FIELD_STATE_READY)
        return True

    def pause(self, job: Job | int) -> Job:
        """Pauses a job, within about two seconds. Raises PreconditionError if it has ended."""
        request = pb.PauseJobRequest(job_id=_job_id(job), request_id=new_request_id())
        return Job._from_proto((self._connection.call("JobService/PauseJob", request, pb.PauseJobResponse)).job)

    def resume(self, job: Job | int) -> Job:
        """Resumes a job where it was paused, or where it has failed. Raises PreconditionError if it has ended."""
        request = pb.ResumeJobRequest(job_id=_job_id(job), request_id=new_request_id())
        return Job._from_proto((self._connection.call("JobService/ResumeJob", request, pb.ResumeJobResponse)).job)

    def cancel(self, job: Job | int) -> Job:
        """Cancels a job. Completed work is kept, and calling `add_model` again continues a cancelled backfill."""
        request = pb.CancelJobRequest(job_id=_job_id(job), request_id=new_request_id())
        return Job._from_proto((self._connection.call("JobService/CancelJob", request, pb.CancelJobResponse)).job)


def _job_id(job: Job | int) -> int:
    if isinstance(job, Job):
        return job.id
    if not isinstance(job, int) or not 0 < job < 2**64:
        raise invalid_argument(f"pass a job or its ID, not {job!r:.60}")
    return job

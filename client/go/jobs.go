package omma

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"omma/ommav1"
)

// ErrJobStopped means that a job has failed or was cancelled. Its completed work is not rolled back.
var ErrJobStopped = errors.New("omma: the job has stopped")

// UpdateMatching sets and removes attributes of all images that match the filter, which must not be the zero Filter.
// It starts a job and waits as [Client.Wait] does. The job's DoneCount is the number of changed images, and its
// SkippedCount is the number of images whose attributes would have exceeded a limit.
func (c *Collection) UpdateMatching(ctx context.Context, filter Filter, set Attributes, remove ...string) (*ommav1.Job, error) {
	encoded, err := encodeAttributes(set)
	if err := cmp.Or(err, filter.err); err != nil {
		return nil, err
	}
	request := &ommav1.UpdateMatchingImagesRequest{Collection: c.name, Filter: filter.encoded, Set: encoded, Remove: remove}
	response, err := c.images.UpdateMatchingImages(ctx, request)
	if err != nil {
		return nil, err
	}
	return c.client.Wait(ctx, response.Job)
}

// DeleteMatching deletes all images that match the filter, which must not be the zero Filter. It starts a job and
// waits as [Client.Wait] does. The job's DoneCount is the number of deleted images.
func (c *Collection) DeleteMatching(ctx context.Context, filter Filter) (*ommav1.Job, error) {
	if filter.err != nil {
		return nil, filter.err
	}
	request := &ommav1.DeleteMatchingImagesRequest{Collection: c.name, Filter: filter.encoded}
	response, err := c.images.DeleteMatchingImages(ctx, request)
	if err != nil {
		return nil, err
	}
	return c.client.Wait(ctx, response.Job)
}

// Wait blocks until a job is done, or is idle until more images are uploaded (the state WAITING). It returns
// [ErrJobStopped] if the job fails or is cancelled. It always returns the job's latest state, even with an error.
// Canceling the context does not stop the job.
func (c *Client) Wait(ctx context.Context, job *ommav1.Job) (*ommav1.Job, error) {
	for wait := minBackoff; ; wait = min(2*wait, time.Second) {
		switch job.GetState() {
		case ommav1.JobState_JOB_STATE_DONE, ommav1.JobState_JOB_STATE_WAITING:
			return job, nil
		case ommav1.JobState_JOB_STATE_FAILED:
			return job, fmt.Errorf("%w: job %d has failed: %s", ErrJobStopped, job.JobId, job.LastError)
		case ommav1.JobState_JOB_STATE_CANCELLED:
			return job, fmt.Errorf("%w: job %d was cancelled", ErrJobStopped, job.JobId)
		}
		if err := sleep(ctx, wait); err != nil {
			return job, toError(err)
		}
		response, err := ommav1.NewJobServiceClient(c.conn).GetJob(ctx, &ommav1.GetJobRequest{JobId: job.GetJobId()})
		if err != nil {
			return job, err
		}
		job = response.Job
	}
}

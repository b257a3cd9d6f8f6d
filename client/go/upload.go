package omma

import (
	"context"
	"crypto/rand"
	"iter"
	"slices"
	"time"

	"omma/ommav1"
)

// The window holds an upload's unacknowledged images. The upload stops reading its source while the window is full.
const (
	maxWindowBatches = 128
	maxWindowImages  = 4 * maxBatchImages
	maxWindowBytes   = 64 << 20
)

// Upload stores any number of images over one stream while you iterate over their results, which come in any order.
// Images with the same ID are written in input order. Embeddings are batched automatically.
//
// If the stream breaks, unacknowledged images are resent on a new stream, and each write still takes effect once. An
// invalid image yields an error without stopping the upload. Leave the loop on [ErrVectorSpaceMismatch], which the
// remaining images would get as well.
//
// The upload is aborted after a permanent error, or if no result arrives for four times the client's timeout. It then
// yields the error once for each unacknowledged image. These images may or may not be stored. A final result with an
// empty ID marks the abort.
//
// The images iterator runs in another goroutine. If the upload ends early, the iterator stops at its next yield.
func (c *Collection) Upload(ctx context.Context, images iter.Seq[NewImage]) iter.Seq2[Result, error] {
	return func(yield func(Result, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		source := make(chan *pendingImage)
		go func() {
			for image := range images {
				select {
				case source <- newPendingImage(image):
				case <-ctx.Done():
					return
				}
			}
			close(source)
		}()

		u := upload{collection: c, source: source, lastWrite: map[string]uint64{}}
		for u.source != nil || len(u.window) > 0 {
			results, err := u.step(ctx)
			if err != nil {
				results = u.abort(err)
			}
			for _, result := range results {
				if !yield(result, result.Err) {
					return
				}
			}
			if err != nil {
				return
			}
			if len(results) > 0 {
				u.recordProgress()
			}
		}
		u.stream.finish()
	}
}

type upload struct {
	collection     *Collection
	collectionUID  uint64               // Pins the upload to one collection, even if its alias is repointed before a reconnect.
	source         <-chan *pendingImage // Nil once the source is exhausted.
	filling        batch                // The images that wait for their batch to fill. They are not in the window yet.
	window         []*pendingBatch      // The oldest first.
	images, bytes  int                  // The size of the window.
	lastWrite      map[string]uint64    // For each ID in the window, the sequence number of its last batch.
	sequence       uint64
	stream         uploadStream
	lastProgress   time.Time // When the last result arrived, or the window became non-empty.
	streamFailures int       // The number of broken streams since lastProgress.
	lastErr        *Error    // The latest error since lastProgress.
}

// step waits for one event and handles it. It returns the results of the images that the event completed.
func (u *upload) step(ctx context.Context) ([]Result, error) {
	source := u.source
	if len(u.window) >= maxWindowBatches || u.images >= maxWindowImages || u.bytes >= maxWindowBytes {
		// A nil channel disables its case in the select below.
		source = nil
	}
	var timer <-chan time.Time
	if len(u.window) > 0 {
		remaining := 4*u.collection.client.timeout - time.Since(u.lastProgress)
		if remaining <= 0 {
			return nil, toError(context.DeadlineExceeded).withCause(u.lastErr)
		}
		timer = time.After(min(remaining, u.sendDueBatches(ctx)))
	}

	select {
	case <-ctx.Done():
		return nil, toError(ctx.Err()).withCause(u.lastErr)
	case response := <-u.stream.responses:
		return u.handleResponse(response), nil
	case err := <-u.stream.ended:
		return nil, u.resume(err)
	case p := <-source:
		return u.enqueue(p), nil
	case <-u.filling.lingerTimer(u.images):
		u.flush()
		return nil, nil
	case <-timer:
		return nil, nil
	}
}

func (u *upload) recordProgress() {
	u.lastProgress = time.Now()
	u.streamFailures = 0
	u.lastErr = nil
}

// enqueue adds an image to a batch, or returns its result if it cannot be sent. Nil marks the end of the source.
func (u *upload) enqueue(p *pendingImage) []Result {
	if p == nil {
		u.source = nil
		u.flush()
		return nil
	}
	if p.err != nil {
		return []Result{{ID: p.id, Err: p.err}}
	}

	if !u.filling.hasRoomFor(p) {
		u.flush()
	}
	u.filling.add(p)
	if !p.isBatchable() || len(u.filling.images) == maxBatchImages {
		u.flush()
	}
	return nil
}

// flush moves the batch that is being filled into the window.
func (u *upload) flush() {
	if len(u.filling.images) == 0 {
		return
	}

	now := time.Now()
	if len(u.window) == 0 {
		u.lastProgress = now
	}
	u.sequence++
	p := &pendingBatch{
		batch:        u.filling,
		requestID:    rand.Text(),
		sequence:     u.sequence,
		predecessors: map[uint64]bool{},
		queuedAt:     now,
		sendAt:       now,
		results:      make([]Result, len(u.filling.images)),
	}
	for _, image := range p.images {
		if earlier, ok := u.lastWrite[image.Id]; ok && earlier != p.sequence {
			p.predecessors[earlier] = true
		}
		u.lastWrite[image.Id] = p.sequence
	}

	u.filling = batch{}
	u.window = append(u.window, p)
	u.images += len(p.images)
	u.bytes += p.bytes
}

// remove removes a finished batch from the window, which releases the batches that wait for it.
func (u *upload) remove(index int) {
	p := u.window[index]
	u.window = slices.Delete(u.window, index, index+1)
	u.images -= len(p.images)
	u.bytes -= p.bytes

	for _, later := range u.window[index:] {
		delete(later.predecessors, p.sequence)
	}
	for _, image := range p.images {
		if u.lastWrite[image.Id] == p.sequence {
			delete(u.lastWrite, image.Id)
		}
	}
}

// abort returns a result for each unreported image, and a final one without an ID.
func (u *upload) abort(err error) []Result {
	u.flush()
	var results []Result
	for _, p := range u.window {
		results = append(results, p.abortedResults(err)...)
	}
	return append(results, Result{Err: err})
}

// sendDueBatches sends the batches that are due, and returns the delay until the next batch is due.
func (u *upload) sendDueBatches(ctx context.Context) time.Duration {
	next := retryWindow
	now := time.Now()
	if now.Before(u.stream.notBefore) {
		return u.stream.notBefore.Sub(now)
	}
	for _, p := range u.window {
		switch {
		case p.sendAt.IsZero():
			// The batch is already in flight.
		case p.sendAt.After(now):
			next = min(next, p.sendAt.Sub(now))
		case len(p.predecessors) > 0:
			// Wait for an earlier write to the same ID to finish. Otherwise, its retry could overwrite this write.
		default:
			p.sendAt = time.Time{}
			u.stream.send(ctx, u.collection, &ommav1.IngestImagesRequest{
				Collection:    u.collection.name,
				CollectionUid: u.collectionUID,
				Sequence:      p.sequence,
				Images:        p.images,
				RequestId:     p.requestID,
			})
		}
	}
	return next
}

// handleResponse returns a batch's final results, or nil if the batch will be retried.
func (u *upload) handleResponse(response *ommav1.IngestImagesResponse) []Result {
	if u.collectionUID == 0 {
		u.collectionUID = response.CollectionUid
	}
	i := slices.IndexFunc(u.window, func(p *pendingBatch) bool { return p.sequence == response.Sequence })
	if i < 0 {
		return nil
	}

	p := u.window[i]
	p.record(response.Results)
	if err := p.scheduleRetry(); err != nil {
		u.lastErr = err
		return nil
	}
	u.remove(i)
	return p.results
}

// resume schedules all unacknowledged images for a new stream, or returns the error if it should not be retried.
func (u *upload) resume(err *Error) error {
	u.stream = uploadStream{}
	if len(u.window) == 0 {
		return nil
	}

	u.lastErr = err.withCause(u.lastErr)
	u.streamFailures++
	wait, retry := retryDelay(err, u.streamFailures, time.Since(u.window[0].queuedAt), u.collection.client.hasConnected.Load())
	if !retry {
		return err
	}
	u.stream.notBefore = time.Now().Add(wait)
	for _, p := range u.window {
		p.sendAt = u.stream.notBefore
	}
	return nil
}

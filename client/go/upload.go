package omma

import (
	"context"
	"crypto/rand"
	"iter"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"omma/ommav1"
)

// The window holds an upload's unacknowledged images. The upload stops reading its source while the window is full.
const (
	maxWindowImages = 128
	maxWindowBytes  = 64 << 20
)

// Upload stores any number of images over one stream while you iterate over their results, which come in any order.
// Images with the same ID are written in input order.
//
// If the stream breaks, unacknowledged images are resent on a new stream, and each write still takes effect once. An
// invalid image yields an error without stopping the upload.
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

		u := upload{collection: c, source: source}
		for u.source != nil || len(u.window) > 0 {
			result, err := u.step(ctx)
			if err != nil {
				for _, p := range u.window {
					if !yield(Result{ID: p.id, Err: err}, err) {
						return
					}
				}
				yield(Result{Err: err}, err)
				return
			}
			if result != nil {
				if !yield(*result, result.Err) {
					return
				}
				u.lastProgress = time.Now()
				u.streamFailures = 0
				u.lastErr = nil
			}
		}
		u.stream.finish()
	}
}

// A pendingImage is an image that has no result yet.
type pendingImage struct {
	id, requestID string
	image         *ommav1.NewImage
	bytes         int
	err           error // Why it cannot be sent.
	sequence      uint64
	queuedAt      time.Time
	sendAt        time.Time // When to send the image. Zero if it has been sent and awaits a response.
	rejections    int
}

// newPendingImage copies the image, so that the caller may reuse its buffers. It also detects errors that would
// otherwise abort the whole stream.
func newPendingImage(image NewImage) *pendingImage {
	p := &pendingImage{id: image.ID, requestID: rand.Text(), image: &ommav1.NewImage{}}
	encoded, err := image.encode()
	if err != nil {
		p.err = err
		return p
	}

	wire, err := proto.Marshal(encoded)
	if err == nil {
		err = proto.Unmarshal(wire, p.image)
	}
	const envelopeBytes = 1 << 10 // Room for the other fields of the request.
	p.bytes = len(wire)
	if err != nil {
		p.err = invalidArgument("%q cannot be sent: %v", p.id, err)
	} else if p.bytes > maxMessageBytes-envelopeBytes {
		tooLarge := toError(invalidArgument("%q has %d bytes, but a message must stay below %d", p.id, p.bytes, maxMessageBytes))
		tooLarge.Reason = ErrMessageTooLarge
		p.err = tooLarge
	}
	return p
}

type upload struct {
	collection     *Collection
	collectionUID  uint64               // Pins the upload to one collection, even if its alias is repointed before a reconnect.
	source         <-chan *pendingImage // Nil once the source is exhausted.
	window         []*pendingImage      // The oldest first.
	bytes          int
	sequence       uint64
	stream         uploadStream
	lastProgress   time.Time // When the last result arrived, or the window became non-empty.
	streamFailures int       // The number of broken streams since lastProgress.
	lastErr        *Error    // The latest error since lastProgress.
}

// step waits for one event and handles it. It returns a result if the event completed an image.
func (u *upload) step(ctx context.Context) (*Result, error) {
	source := u.source
	if len(u.window) >= maxWindowImages || u.bytes >= maxWindowBytes {
		// A nil channel disables its case in the select below.
		source = nil
	}
	var timer <-chan time.Time
	if len(u.window) > 0 {
		remaining := 4*u.collection.client.timeout - time.Since(u.lastProgress)
		if remaining <= 0 {
			return nil, toError(context.DeadlineExceeded).withCause(u.lastErr)
		}
		timer = time.After(min(remaining, u.sendDueImages(ctx)))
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
	case <-timer:
		return nil, nil
	}
}

func (u *upload) enqueue(p *pendingImage) *Result {
	if p == nil {
		u.source = nil
		return nil
	}
	if p.err != nil {
		return &Result{ID: p.id, Err: p.err}
	}

	now := time.Now()
	if len(u.window) == 0 {
		u.lastProgress = now
	}
	u.sequence++
	p.sequence = u.sequence
	p.queuedAt = now
	p.sendAt = now
	u.window = append(u.window, p)
	u.bytes += p.bytes
	return nil
}

// sendDueImages sends the images that are due, and returns the delay until the next image is due.
func (u *upload) sendDueImages(ctx context.Context) time.Duration {
	next := retryWindow
	now := time.Now()
	if now.Before(u.stream.notBefore) {
		return u.stream.notBefore.Sub(now)
	}
	for i, p := range u.window {
		switch {
		case p.sendAt.IsZero():
			// The image is already in flight.
		case p.sendAt.After(now):
			next = min(next, p.sendAt.Sub(now))
		case slices.ContainsFunc(u.window[:i], func(earlier *pendingImage) bool { return earlier.id == p.id }):
			// Wait for an earlier write to the same ID to finish. Otherwise, its retry could overwrite this write.
		default:
			p.sendAt = time.Time{}
			u.stream.send(ctx, u.collection, &ommav1.IngestImagesRequest{
				Collection:    u.collection.name,
				CollectionUid: u.collectionUID,
				Sequence:      p.sequence,
				Image:         p.image,
				RequestId:     p.requestID,
			})
		}
	}
	return next
}

// handleResponse returns an image's final result, or nil if the image will be retried.
func (u *upload) handleResponse(response *ommav1.IngestImagesResponse) *Result {
	if u.collectionUID == 0 {
		u.collectionUID = response.CollectionUid
	}
	i := slices.IndexFunc(u.window, func(p *pendingImage) bool { return p.sequence == response.Sequence })
	if i < 0 {
		return nil
	}

	p := u.window[i]
	result := decodeResult(p.id, response.Result)
	if result.Err != nil {
		u.lastErr = toError(result.Err)
		p.rejections++
		const hasConnected = true // The server has just responded.
		if wait, retry := retryDelay(u.lastErr, p.rejections, time.Since(p.queuedAt), hasConnected); retry {
			p.sendAt = time.Now().Add(wait)
			return nil
		}
	}
	u.window = slices.Delete(u.window, i, i+1)
	u.bytes -= p.bytes
	return &result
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

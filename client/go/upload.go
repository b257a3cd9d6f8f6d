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

// An upload takes no further image while it holds so many, or so many bytes.
const (
	windowImages = 128
	windowBytes  = 64 << 20
)

// Upload stores any number of images over one stream while you iterate over their results, which come in any order.
// Images with the same id are written in their order.
//
// If the stream breaks, the unanswered images are sent again on a new one, without a second effect. A bad image yields
// its error, and the upload goes on. The upload gives up if a retry cannot help, or after four times the client's timeout
// without a result. It then yields that error for each unanswered image, which may or may not be stored, and last for a
// Result without an ID.
//
// The sequence of images runs in another goroutine. If the upload ends early, it is stopped at its next image.
func (c *Collection) Upload(ctx context.Context, images iter.Seq[NewImage]) iter.Seq2[Result, error] {
	return func(yield func(Result, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		source := make(chan *pending)
		go func() {
			for image := range images {
				select {
				case source <- prepare(image):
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
				u.progress, u.breaks, u.last = time.Now(), 0, nil
			}
		}
		u.stream.finish()
	}
}

// pending is an image without a result.
type pending struct {
	id, requestID string
	image         *ommav1.NewImage
	bytes         int
	err           error // Why it cannot be sent.
	sequence      uint64
	since         time.Time
	due           time.Time // When to send it; zero while it is on the stream.
	rejections      int
}

// prepare copies the image, whose buffers the caller may reuse, and finds the faults that would end the whole stream.
func prepare(image NewImage) *pending {
	p := &pending{id: image.ID, requestID: rand.Text(), image: &ommav1.NewImage{}}
	encoded, err := image.encode()
	if p.err = err; err != nil {
		return p
	}
	wire, err := proto.Marshal(encoded)
	if err == nil {
		err = proto.Unmarshal(wire, p.image)
	}
	const envelopeBytes = 1 << 10
	if p.bytes = len(wire); err != nil {
		p.err = invalid("%q cannot be sent: %v", p.id, err)
	} else if p.bytes > maxMessageBytes-envelopeBytes {
		tooLarge := typed(invalid("%q has %d bytes, but a message must stay below %d", p.id, p.bytes, maxMessageBytes))
		tooLarge.Reason = ErrMessageTooLarge
		p.err = tooLarge
	}
	return p
}

type upload struct {
	collection *Collection
	uid        uint64          // Keeps later streams in the same collection if an alias is switched.
	source     <-chan *pending // Nil after its end.
	window     []*pending      // The oldest first.
	bytes      int
	sequence   uint64
	stream     uploadStream
	progress   time.Time // Since when images have waited for a result.
	breaks     int       // Broken streams since then.
	last       *Error    // The latest failure since then.
}

// step waits until one thing happens. It returns the result of an image, if that has led to one.
func (u *upload) step(ctx context.Context) (*Result, error) {
	source := u.source
	if len(u.window) >= windowImages || u.bytes >= windowBytes {
		source = nil
	}
	var alarm <-chan time.Time
	if len(u.window) > 0 {
		left := 4*u.collection.client.timeout - time.Since(u.progress)
		if left <= 0 {
			return nil, typed(context.DeadlineExceeded).after(u.last)
		}
		alarm = time.After(min(left, u.sendDue(ctx)))
	}
	select {
	case <-ctx.Done():
		return nil, typed(ctx.Err()).after(u.last)
	case answer := <-u.stream.answers:
		return u.settle(answer), nil
	case err := <-u.stream.ended:
		return nil, u.resume(err)
	case p := <-source:
		return u.take(p), nil
	case <-alarm:
		return nil, nil
	}
}

func (u *upload) take(p *pending) *Result {
	if p == nil {
		u.source = nil
		return nil
	}
	if p.err != nil {
		return &Result{ID: p.id, Err: p.err}
	}
	now := time.Now()
	if len(u.window) == 0 {
		u.progress = now
	}
	u.sequence++
	p.sequence, p.since, p.due = u.sequence, now, now
	u.window, u.bytes = append(u.window, p), u.bytes+p.bytes
	return nil
}

// sendDue sends the images whose time has come, and returns when to look again.
func (u *upload) sendDue(ctx context.Context) time.Duration {
	next, now := retryWindow, time.Now()
	if now.Before(u.stream.notBefore) {
		return u.stream.notBefore.Sub(now)
	}
	for i, p := range u.window {
		switch {
		case p.due.IsZero():
		case p.due.After(now):
			next = min(next, p.due.Sub(now))
		case slices.ContainsFunc(u.window[:i], func(earlier *pending) bool { return earlier.id == p.id }):
			// A retry of the earlier image would overwrite this one.
		default:
			p.due = time.Time{}
			u.stream.send(ctx, u.collection, &ommav1.IngestImagesRequest{
				Collection: u.collection.name, CollectionUid: u.uid,
				Sequence: p.sequence, Image: p.image, RequestId: p.requestID,
			})
		}
	}
	return next
}

// settle returns the result in an answer, or nil if the image will be sent again.
func (u *upload) settle(answer *ommav1.IngestImagesResponse) *Result {
	if u.uid == 0 {
		u.uid = answer.CollectionUid
	}
	i := slices.IndexFunc(u.window, func(p *pending) bool { return p.sequence == answer.Sequence })
	if i < 0 {
		return nil
	}
	p := u.window[i]
	result := decodeResult(p.id, answer.Result)
	if result.Err != nil {
		u.last = typed(result.Err)
		p.rejections++
		if wait, again := pause(u.last, p.rejections, time.Since(p.since), true); again {
			p.due = time.Now().Add(wait)
			return nil
		}
	}
	u.window, u.bytes = slices.Delete(u.window, i, i+1), u.bytes-p.bytes
	return &result
}

// resume plans a new stream for all unanswered images, or returns the error if it is final.
func (u *upload) resume(err *Error) error {
	u.stream = uploadStream{}
	if len(u.window) == 0 {
		return nil
	}
	u.last = err.after(u.last)
	u.breaks++
	wait, again := pause(err, u.breaks, time.Since(u.window[0].since), u.collection.client.reached.Load())
	if !again {
		return err
	}
	u.stream.notBefore = time.Now().Add(wait)
	for _, p := range u.window {
		p.due = u.stream.notBefore
	}
	return nil
}

package omma

import (
	"context"
	"io"
	"time"

	"google.golang.org/grpc/codes"

	"omma/ommav1"
)

// uploadStream wraps one IngestImages stream in channels, which are nil until the first image is sent.
type uploadStream struct {
	notBefore time.Time // Nothing is sent before this time, as a backoff after the previous stream broke.
	requests  chan *ommav1.IngestImagesRequest
	responses chan *ommav1.IngestImagesResponse
	ended     chan *Error
}

// send queues a request, and opens the stream if necessary. It never blocks, because the channel can hold the maximum
// number of unacknowledged batches: a full window, and the batch that was being filled.
func (s *uploadStream) send(ctx context.Context, c *Collection, request *ommav1.IngestImagesRequest) {
	if s.requests == nil {
		s.requests = make(chan *ommav1.IngestImagesRequest, maxWindowBatches+1)
		s.responses = make(chan *ommav1.IngestImagesResponse)
		s.ended = make(chan *Error, 1)
		go func(s uploadStream) { s.ended <- toError(s.run(ctx, c)) }(*s)
	}
	s.requests <- request
}

func (s *uploadStream) run(ctx context.Context, c *Collection) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.images.IngestImages(ctx)
	if err != nil {
		return err
	}
	c.client.hasConnected.Store(true)

	// Send in the background. Errors from Send can be ignored, because Recv below then fails with the cause.
	go func() {
		defer stream.CloseSend()
		for {
			select {
			case request, ok := <-s.requests:
				if !ok || stream.Send(request) != nil {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}()

	for {
		response, err := stream.Recv()
		if err == io.EOF {
			return &Error{Code: codes.Unavailable, Message: "the server has ended the stream"}
		} else if err != nil {
			return err
		}
		select {
		case s.responses <- response:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// finish closes the stream gracefully, so that the server does not count the RPC as failed.
func (s *uploadStream) finish() {
	if s.requests != nil {
		close(s.requests)
		select {
		case <-s.ended:
		case <-time.After(time.Second):
		}
	}
}

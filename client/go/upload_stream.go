package omma

import (
	"context"
	"io"
	"time"

	"google.golang.org/grpc/codes"

	"omma/ommav1"
)

// uploadStream turns one call of IngestImages into channels. They are nil until the first image is sent.
type uploadStream struct {
	notBefore time.Time
	requests  chan *ommav1.IngestImagesRequest
	answers   chan *ommav1.IngestImagesResponse
	ended     chan *Error
}

// send does not wait, because the channel has room for the whole window.
func (s *uploadStream) send(ctx context.Context, c *Collection, request *ommav1.IngestImagesRequest) {
	if s.requests == nil {
		s.requests = make(chan *ommav1.IngestImagesRequest, windowImages)
		s.answers, s.ended = make(chan *ommav1.IngestImagesResponse), make(chan *Error, 1)
		go func(s uploadStream) { s.ended <- typed(s.run(ctx, c)) }(*s)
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
	c.client.reached.Store(true)
	// If sending fails, Recv tells why.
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
		answer, err := stream.Recv()
		if err == io.EOF {
			return &Error{Code: codes.Unavailable, Message: "the server has ended the stream"}
		} else if err != nil {
			return err
		}
		select {
		case s.answers <- answer:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// finish lets the server end the call, which it would otherwise count as failed.
func (s *uploadStream) finish() {
	if s.requests != nil {
		close(s.requests)
		select {
		case <-s.ended:
		case <-time.After(time.Second):
		}
	}
}

package omma

import (
	"context"
	"crypto/rand"
	mathrand "math/rand/v2"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const (
	minPause = 25 * time.Millisecond
	maxPause = 2 * time.Second
	// The cluster remembers a request id for ten minutes. A later retry could have a second effect.
	retryWindow = 9 * time.Minute
	// Most attempts while no server was ever reached.
	firstAttempts = 5
)

// The code alone is not enough: gRPC's own ResourceExhausted is about a message that will always be too large.
func (e *Error) isTransient() bool { return e.RetryAfter > 0 || e.Code == codes.Unavailable }

// pause returns the wait before the next attempt, or false if there must be none. The first attempt was age ago.
func pause(err *Error, attempts int, age time.Duration, reached bool) (time.Duration, bool) {
	longest := min(minPause<<min(attempts, 10), maxPause)
	wait := max(err.RetryAfter, longest/2) + mathrand.N(longest/2)
	return wait, err.isTransient() && age+wait < retryWindow && (reached || attempts < firstAttempts)
}

// checkAnswer is a call option whose error counts as that of the attempt.
type checkAnswer struct {
	grpc.EmptyCallOption
	check func(answer any) error
}

// intercept gives a call its deadline and its request id, and repeats it while that may help.
func (c *Client) intercept(
	ctx context.Context, method string, request, answer any,
	conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	if message, ok := request.(proto.Message); ok {
		request = withRequestID(message.ProtoReflect()).Interface()
	}
	var server peer.Peer
	options = append([]grpc.CallOption{grpc.Peer(&server)}, options...)
	var last *Error
	for attempts, begun := 1, time.Now(); ; attempts++ {
		err := invoke(ctx, method, request, answer, conn, options...)
		if server.Addr != nil {
			c.reached.Store(true)
		}
		for _, option := range options {
			if option, ok := option.(checkAnswer); ok && err == nil {
				err = option.check(answer)
			}
		}
		if err == nil {
			return nil
		}
		last = typed(err).after(last)
		wait, again := pause(last, attempts, time.Since(begun), c.reached.Load())
		if !again {
			return last
		}
		if err := sleep(ctx, wait); err != nil {
			return typed(err).after(last)
		}
	}
}

// withRequestID fills an empty request id in a shallow copy, because the caller may send its message again as a new request.
func withRequestID(request protoreflect.Message) protoreflect.Message {
	id := request.Descriptor().Fields().ByName("request_id")
	if id == nil || request.Has(id) {
		return request
	}
	copied := request.New()
	for field, value := range request.Range {
		copied.Set(field, value)
	}
	copied.Set(id, protoreflect.ValueOfString(rand.Text()))
	return copied
}

func sleep(ctx context.Context, duration time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(duration):
		return nil
	}
}

package omma

import (
	"cmp"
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
	minBackoff = 25 * time.Millisecond
	maxBackoff = 2 * time.Second
	// The cluster remembers a request ID for ten minutes. A later retry could be applied twice.
	retryWindow = 9 * time.Minute
	// The maximum number of attempts if the client has never reached a server.
	maxInitialAttempts = 5
)

// isTransient reports whether a retry may succeed. A ResourceExhausted error is transient only if it has a RetryAfter,
// because gRPC also uses that code for oversized messages.
func (e *Error) isTransient() bool { return e.RetryAfter > 0 || e.Code == codes.Unavailable }

// retryDelay returns the delay before the next attempt, and whether to retry. age is the time since the first attempt.
func retryDelay(err *Error, attempts int, age time.Duration, hasConnected bool) (time.Duration, bool) {
	// Exponential backoff with jitter. The shift is capped to avoid overflow.
	ceiling := min(minBackoff<<min(attempts, 10), maxBackoff)
	wait := max(err.RetryAfter, ceiling/2) + mathrand.N(ceiling/2)
	isEndpointLikelyWrong := !hasConnected && attempts >= maxInitialAttempts
	return wait, err.isTransient() && age+wait < retryWindow && !isEndpointLikelyWrong
}

// responseValidator is a call option that validates each response. Its error is handled like an error from the RPC.
type responseValidator struct {
	grpc.EmptyCallOption
	check func(response any) error
}

// intercept adds a deadline and a request ID to a unary RPC, and retries transient errors.
func (c *Client) intercept(
	ctx context.Context, method string, request, response any,
	conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	if message, ok := request.(proto.Message); ok {
		request = addRequestID(ctx, message.ProtoReflect()).Interface()
	}

	var server peer.Peer
	options = append([]grpc.CallOption{grpc.Peer(&server)}, options...)
	var lastErr *Error
	start := time.Now()
	for attempts := 1; ; attempts++ {
		err := invoke(ctx, method, request, response, conn, options...)
		if server.Addr != nil {
			c.hasConnected.Store(true)
		}
		for _, option := range options {
			if option, ok := option.(responseValidator); ok && err == nil {
				err = option.check(response)
			}
		}
		if err == nil {
			return nil
		}

		lastErr = toError(err).withCause(lastErr)
		wait, retry := retryDelay(lastErr, attempts, time.Since(start), c.hasConnected.Load())
		if !retry {
			return lastErr
		}
		if err := sleep(ctx, wait); err != nil {
			return toError(err).withCause(lastErr)
		}
	}
}

type requestIDKey struct{}

// ContextWithRequestID sets the idempotency key of a write: up to 64 visible ASCII characters. Your own code can then
// repeat the write within ten minutes, for example after a restart, and it takes effect only once. Use the returned
// context for one write only. [Collection.Upload] ignores the key.
func ContextWithRequestID(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, requestIDKey{}, id)
}

// addRequestID returns a shallow copy of the request with the context's request ID or a random one, unless it already
// has an ID. The original is not modified, because the caller may reuse it for a different write.
func addRequestID(ctx context.Context, request protoreflect.Message) protoreflect.Message {
	idField := request.Descriptor().Fields().ByName("request_id")
	if idField == nil || request.Has(idField) {
		return request
	}
	clone := request.New()
	for field, value := range request.Range {
		clone.Set(field, value)
	}
	id, _ := ctx.Value(requestIDKey{}).(string)
	clone.Set(idField, protoreflect.ValueOfString(cmp.Or(id, rand.Text())))
	return clone
}

func sleep(ctx context.Context, duration time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(duration):
		return nil
	}
}

package omma_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"omma"
	"omma/ommav1"
)

func TestEachRequestGetsTheCurrentToken(t *testing.T) {
	var issued atomic.Int32
	nextToken := func(context.Context) (string, error) { return fmt.Sprint(issued.Add(1)), nil }
	fake := newFakeClient(t, func(call int32, stream grpc.ServerStream) error {
		header := metadata.ValueFromIncomingContext(stream.Context(), "authorization")
		assertEqual(t, header, []string{fmt.Sprint("Bearer ", call)})
		return stream.SendMsg(&ommav1.CountImagesResponse{})
	}, omma.WithTokenSource(nextToken))
	for range 2 {
		must(fake.Collection("shop").Count(ctx, omma.Filter{}))
	}
}

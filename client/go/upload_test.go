package omma_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	"omma"
	"omma/ommav1"
)

// ingestHandler returns a handler that responds to each image with a result. A nil result breaks the stream.
func ingestHandler(result func(call int32, request *ommav1.IngestImagesRequest) *ommav1.WriteResult) func(int32, grpc.ServerStream) error {
	return func(call int32, s grpc.ServerStream) error {
		for {
			request := receive[ommav1.IngestImagesRequest](s)
			if request == nil {
				return nil
			}
			response := &ommav1.IngestImagesResponse{Sequence: request.Sequence, CollectionUid: 7, Result: result(call, request)}
			if response.Result == nil || s.SendMsg(response) != nil {
				return errBroken
			}
		}
	}
}

func TestAnUploadResumesWithoutLossOrRepeats(t *testing.T) {
	const count = 500
	received := 0
	writes := map[string]bool{}
	c := newFakeClient(t, ingestHandler(func(call int32, request *ommav1.IngestImagesRequest) *ommav1.WriteResult {
		assertEqual(t, call == 1 || request.CollectionUid == 7, true)
		assertEqual(t, string(request.Image.GetContent()), request.Image.Id)
		received++
		if received%17 == 0 {
			return rejected
		}
		writes[request.RequestId] = true
		if received%100 == 0 {
			return nil
		}
		return created
	})).Collection("c")
	images := func(yield func(omma.NewImage) bool) {
		buffer := make([]byte, 0, 8)
		for n := 0; n < count && yield(omma.NewImage{ID: fmt.Sprint(n), Content: fmt.Append(buffer, n)}); n++ {
		}
	}
	results := map[string]bool{}
	for result, err := range c.Upload(ctx, images) {
		assertEqual(t, results[must(result, err).ID], false)
		results[result.ID] = true
	}
	assertEqual(t, []int{len(results), len(writes)}, []int{count, count})
}

func TestARetryDoesNotOverwriteALaterImage(t *testing.T) {
	var received []string
	c := newFakeClient(t, ingestHandler(func(_ int32, request *ommav1.IngestImagesRequest) *ommav1.WriteResult {
		received = append(received, string(request.Image.GetContent()))
		if len(received) == 1 {
			return rejected
		}
		return created
	})).Collection("c")
	images := []omma.NewImage{{ID: "a", Content: []byte("old")}, {ID: "a", Content: []byte("new")}}
	for _, err := range c.Upload(ctx, slices.Values(images)) {
		assertErrorIs(t, err, nil)
	}
	assertEqual(t, received, []string{"old", "old", "new"})
}

func TestUnsendableImageDoesNotAffectOthers(t *testing.T) {
	images := []omma.NewImage{{ID: "\xff"}, {ID: "huge", Content: make([]byte, 32<<20)}, {ID: "good", Embedding: []float32{1, 0}}}
	c := newNumberedCollection(t, 0, "")
	errs := map[string]error{}
	for result, err := range c.Upload(ctx, slices.Values(images)) {
		errs[result.ID] = err
	}
	assertErrorIs(t, errs["\xff"], omma.ErrInvalidArgument)
	assertErrorIs(t, errs["huge"], omma.ErrMessageTooLarge)
	must(c.Get(ctx, "good"))
}

func TestUnresponsiveServerStopsAnInfiniteSource(t *testing.T) {
	c := newFakeClient(t, func(_ int32, s grpc.ServerStream) error {
		<-s.Context().Done()
		return nil
	}, omma.WithTimeout(50*time.Millisecond)).Collection("c")
	consumed := make(chan int)
	endless := func(yield func(omma.NewImage) bool) {
		n := 0
		for yield(omma.NewImage{ID: fmt.Sprint(n)}) {
			n++
		}
		consumed <- n
	}
	for _, err := range c.Upload(ctx, endless) {
		assertErrorIs(t, err, omma.ErrDeadlineExceeded)
	}
	if n := <-consumed; n > 128 {
		t.Errorf("the upload has taken %d images without a response", n)
	}
}

func TestAnUploadReportsWarnings(t *testing.T) {
	want := []string{"some content is not rendered"}
	c := newFakeClient(t, ingestHandler(func(int32, *ommav1.IngestImagesRequest) *ommav1.WriteResult {
		return &ommav1.WriteResult{Effect: created.Effect, Warnings: want}
	})).Collection("c")
	images := []omma.NewImage{{ID: "a.svg", Content: []byte("<svg/>")}}
	var got []string
	for result, err := range c.Upload(ctx, slices.Values(images)) {
		got = append(got, must(result, err).Warnings...)
	}
	assertEqual(t, got, want)
}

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

// ingest answers each image of a stream with a result. Nil breaks the stream.
func ingest(result func(call int32, request *ommav1.IngestImagesRequest) *ommav1.WriteResult) func(int32, grpc.ServerStream) error {
	return func(call int32, s grpc.ServerStream) error {
		for {
			request := receive[ommav1.IngestImagesRequest](s)
			if request == nil {
				return nil
			}
			answer := &ommav1.IngestImagesResponse{Sequence: request.Sequence, CollectionUid: 7, Result: result(call, request)}
			if answer.Result == nil || s.SendMsg(answer) != nil {
				return errBroken
			}
		}
	}
}

func TestAnUploadResumesWithoutLossOrRepeats(t *testing.T) {
	const count = 500
	received, writes := 0, map[string]bool{}
	c := fake(t, ingest(func(call int32, request *ommav1.IngestImagesRequest) *ommav1.WriteResult {
		equal(t, call == 1 || request.CollectionUid == 7, true)
		equal(t, string(request.Image.GetPicture()), request.Image.Id)
		if received++; received%17 == 0 {
			return refused
		}
		if writes[request.RequestId] = true; received%100 == 0 {
			return nil
		}
		return created
	})).Collection("c")
	images := func(yield func(omma.NewImage) bool) {
		reused := make([]byte, 0, 8)
		for n := 0; n < count && yield(omma.NewImage{ID: fmt.Sprint(n), Picture: fmt.Append(reused, n)}); n++ {
		}
	}
	results := map[string]bool{}
	for result, err := range c.Upload(ctx, images) {
		equal(t, results[must(result, err).ID], false)
		results[result.ID] = true
	}
	equal(t, []int{len(results), len(writes)}, []int{count, count})
}

func TestARetryDoesNotOverwriteALaterImage(t *testing.T) {
	var received []string
	c := fake(t, ingest(func(_ int32, request *ommav1.IngestImagesRequest) *ommav1.WriteResult {
		if received = append(received, string(request.Image.GetPicture())); len(received) == 1 {
			return refused
		}
		return created
	})).Collection("c")
	images := []omma.NewImage{{ID: "a", Picture: []byte("old")}, {ID: "a", Picture: []byte("new")}}
	for _, err := range c.Upload(ctx, slices.Values(images)) {
		is(t, err, nil)
	}
	equal(t, received, []string{"old", "old", "new"})
}

func TestAnImageThatCannotBeSentFailsAlone(t *testing.T) {
	images := []omma.NewImage{{ID: "\xff"}, {ID: "huge", Picture: make([]byte, 32<<20)}, {ID: "good", Embedding: []float32{1, 0}}}
	c, errs := numbers(t, 0, ""), map[string]error{}
	for result, err := range c.Upload(ctx, slices.Values(images)) {
		errs[result.ID] = err
	}
	is(t, errs["\xff"], omma.ErrInvalidArgument)
	is(t, errs["huge"], omma.ErrMessageTooLarge)
	must(c.Get(ctx, "good"))
}

func TestASilentServerStopsAnEndlessSource(t *testing.T) {
	c := fake(t, func(_ int32, s grpc.ServerStream) error {
		<-s.Context().Done()
		return nil
	}, omma.WithTimeout(50*time.Millisecond)).Collection("c")
	taken := make(chan int)
	endless := func(yield func(omma.NewImage) bool) {
		n := 0
		for yield(omma.NewImage{ID: fmt.Sprint(n)}) {
			n++
		}
		taken <- n
	}
	for _, err := range c.Upload(ctx, endless) {
		is(t, err, omma.ErrDeadlineExceeded)
	}
	if n := <-taken; n > 128 {
		t.Errorf("the upload has taken %d images without an answer", n)
	}
}

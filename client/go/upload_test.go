package omma_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	"omma"
	"omma/ommav1"
)

// ingestHandler returns a handler that responds to each image with a result. A nil result breaks the stream.
func ingestHandler(result func(call int32, request *ommav1.IngestImagesRequest, image *ommav1.NewImage) *ommav1.WriteResult) func(int32, grpc.ServerStream) error {
	return func(call int32, s grpc.ServerStream) error {
		for {
			request := receive[ommav1.IngestImagesRequest](s)
			if request == nil {
				return nil
			}
			response := &ommav1.IngestImagesResponse{Sequence: request.Sequence, CollectionUid: 7}
			for _, image := range request.Images {
				response.Results = append(response.Results, result(call, request, image))
			}
			if slices.Contains(response.Results, nil) || s.SendMsg(response) != nil {
				return errBroken
			}
		}
	}
}

func TestAnUploadResumesWithoutLossOrRepeats(t *testing.T) {
	const count = 500
	received := 0
	writes := map[string]bool{}
	c := newFakeClient(t, ingestHandler(func(call int32, request *ommav1.IngestImagesRequest, image *ommav1.NewImage) *ommav1.WriteResult {
		assertEqual(t, call == 1 || request.CollectionUid == 7, true)
		assertEqual(t, string(image.GetContent()), image.Id)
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
	c := newFakeClient(t, ingestHandler(func(_ int32, request *ommav1.IngestImagesRequest, image *ommav1.NewImage) *ommav1.WriteResult {
		received = append(received, string(image.GetContent()))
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

func TestRetriedBatchesKeepTheOrderOfEachID(t *testing.T) {
	const count, distinctIDs = 2000, 700
	seed := rand.Uint64()
	t.Log("seed:", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	requestIDs := map[int]string{}
	stored := map[int]bool{}
	largestBatch := 0
	c := newFakeClient(t, ingestHandler(func(_ int32, request *ommav1.IngestImagesRequest, image *ommav1.NewImage) *ommav1.WriteResult {
		n := int(image.GetEmbedding().Values[0])
		largestBatch = max(largestBatch, len(request.Images))
		assertEqual(t, n < distinctIDs || stored[n-distinctIDs], true)
		if requestIDs[n] == "" {
			requestIDs[n] = request.RequestId
			if random.IntN(300) == 0 {
				return rejected
			}
		}
		assertEqual(t, request.RequestId, requestIDs[n])
		stored[n] = true
		return created
	})).Collection("c")

	var images []omma.NewImage
	for n := range count {
		images = append(images, omma.NewImage{ID: fmt.Sprint(n % distinctIDs), Embedding: []float32{float32(n)}})
	}
	results := 0
	for _, err := range c.Upload(ctx, slices.Values(images)) {
		assertErrorIs(t, err, nil)
		results++
	}
	assertEqual(t, []int{results, len(stored)}, []int{count, count})
	assertEqual(t, largestBatch > 1 && largestBatch <= 256, true)
}

func TestAPausedSourceDoesNotHoldBackImages(t *testing.T) {
	const burst = 3
	acknowledged := make(chan bool, burst)
	images := func(yield func(omma.NewImage) bool) {
		for n := range burst {
			yield(omma.NewImage{ID: fmt.Sprint(n), Embedding: []float32{1, 0}})
		}
		for range burst {
			<-acknowledged
		}
	}
	for _, err := range newNumberedCollection(t, 0, "").Upload(ctx, images) {
		assertErrorIs(t, err, nil)
		acknowledged <- true
	}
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
	if n := <-consumed; n > 5*256 {
		t.Errorf("the upload has taken %d images without a response", n)
	}
}

func TestAnUploadReportsWarnings(t *testing.T) {
	want := []string{"some content is not rendered"}
	c := newFakeClient(t, ingestHandler(func(int32, *ommav1.IngestImagesRequest, *ommav1.NewImage) *ommav1.WriteResult {
		return &ommav1.WriteResult{Effect: created.Effect, Warnings: want}
	})).Collection("c")
	images := []omma.NewImage{{ID: "a.svg", Content: []byte("<svg/>")}}
	var got []string
	for result, err := range c.Upload(ctx, slices.Values(images)) {
		got = append(got, must(result, err).Warnings...)
	}
	assertEqual(t, got, want)
}

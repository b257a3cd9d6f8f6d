package omma_test

import (
	"context"
	"crypto/tls"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"omma"
	"omma/ommav1"
)

func TestRetriesKeepTheRequestIDAndNewCallsDoNot(t *testing.T) {
	var ids []string
	images := ommav1.NewImageServiceClient(newFakeClient(t, func(call int32, s grpc.ServerStream) error {
		assertEqual(t, metadata.ValueFromIncomingContext(s.Context(), "authorization"), []string{"Bearer secret"})
		ids = append(ids, receive[ommav1.DeleteImagesRequest](s).RequestId)
		// Fail five times, which would exhaust the attempts if the server had never been reached.
		if call <= 5 {
			return errBroken
		}
		return s.SendMsg(&ommav1.DeleteImagesResponse{})
	}, omma.WithAPIKey("secret\n")).Conn())
	request := &ommav1.DeleteImagesRequest{}
	must(images.DeleteImages(ctx, request))
	must(images.DeleteImages(ctx, request))
	must(images.DeleteImages(ctx, &ommav1.DeleteImagesRequest{RequestId: "mine"}))
	assertEqual(t, slices.Compact(slices.Clone(ids)), []string{ids[0], ids[6], "mine"})
}

func TestRejectedImagesAreRetriedAndOthersKeepTheirResults(t *testing.T) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := newFakeClient(t, func(call int32, s grpc.ServerStream) error {
		if call == 3 {
			cancel()
		}
		results := []*ommav1.WriteResult{rejected, rejected, rejected}
		results[min(call-1, 1)] = created
		return s.SendMsg(&ommav1.UpdateAttributesResponse{Results: results})
	}).Collection("c")
	results, err := c.Update(ctx, omma.Update{ID: "a"}, omma.Update{ID: "b"}, omma.Update{ID: "c"})
	assertEqual(t, results[:2], []omma.Result{{ID: "a", Effect: omma.Created}, {ID: "b", Effect: omma.Created}})
	assertErrorIs(t, results[2].Err, context.Canceled)
	assertErrorIs(t, err, omma.ErrOverloaded)
}

func TestRetriesStopOnPermanentErrorsAndTimeouts(t *testing.T) {
	tooLarge := func(int32, grpc.ServerStream) error { return status.Error(codes.ResourceExhausted, "too large") }
	broken := func(int32, grpc.ServerStream) error { return errBroken }
	unreachable := must(omma.NewClient("http://127.0.0.1:1"))
	defer unreachable.Close()
	for code, client := range map[codes.Code]*omma.Client{
		codes.ResourceExhausted: newFakeClient(t, tooLarge),
		codes.DeadlineExceeded:  newFakeClient(t, broken, omma.WithTimeout(50*time.Millisecond)),
		codes.Unavailable:       unreachable,
	} {
		_, err := client.Collection("c").Get(ctx, "a")
		assertEqual(t, status.Code(err), code)
		var ids []string
		for result, err := range client.Collection("c").Upload(ctx, slices.Values([]omma.NewImage{{ID: "a"}})) {
			assertEqual(t, status.Code(err), code)
			ids = append(ids, result.ID)
		}
		assertEqual(t, ids, []string{"a", ""})
	}
}

func TestTLSRequiresAnHTTPSEndpoint(t *testing.T) {
	for _, endpoint := range []string{"localhost:7700", "http://localhost:7700"} {
		_, err := omma.NewClient(endpoint, omma.WithTLS(&tls.Config{}))
		assertErrorIs(t, err, omma.ErrInvalidArgument)
	}
}

func TestEventsResumeFromCursorAndReportGaps(t *testing.T) {
	c := newFakeClient(t, func(call int32, s grpc.ServerStream) error {
		next := receive[ommav1.ListEventsRequest](s).Cursor + "+"
		if call == 2 {
			return errBroken
		}
		return s.SendMsg(&ommav1.ListEventsResponse{Events: []*ommav1.Event{{Cursor: next}}, Cursor: next, Missed: call == 1})
	}).Collection("c")
	var got []any
	for event, err := range c.Events(ctx, "s", "0") {
		got = append(got, event.Cursor, err)
		if len(got) == 6 {
			break
		}
	}
	assertEqual(t, got, []any{"0", omma.ErrEventsMissed, "0+", nil, "0++", nil})
}

func TestAFailedJobIsAnError(t *testing.T) {
	job, err := newFakeClient(t, func(_ int32, s grpc.ServerStream) error {
		return s.SendMsg(&ommav1.GetJobResponse{Job: &ommav1.Job{State: ommav1.JobState_JOB_STATE_FAILED, DoneCount: 3}})
	}).Wait(ctx, &ommav1.Job{State: ommav1.JobState_JOB_STATE_RUNNING})
	assertErrorIs(t, err, omma.ErrJobStopped)
	assertEqual(t, job.DoneCount, 3)
}

package omma_test

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"omma"
	"omma/ommav1"
)

var (
	errBroken  = status.Error(codes.Unavailable, "the connection broke")
	overloaded = must(status.New(codes.ResourceExhausted, "too busy").WithDetails(
		&errdetails.ErrorInfo{Domain: "omma", Reason: "OVERLOADED"},
		&errdetails.RetryInfo{RetryDelay: durationpb.New(time.Millisecond)},
	)).Proto()
	rejected = &ommav1.WriteResult{Error: &ommav1.Status{Code: overloaded.Code, Details: overloaded.Details}}
	created  = &ommav1.WriteResult{Effect: ommav1.WriteEffect_WRITE_EFFECT_CREATED}
)

// newFakeClient returns a client of a fake server that handles each RPC with serve. RPCs are numbered from 1.
func newFakeClient(t *testing.T, serve func(call int32, stream grpc.ServerStream) error, options ...omma.Option) *omma.Client {
	var calls atomic.Int32
	server := grpc.NewServer(grpc.WaitForHandlers(true), grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		return serve(calls.Add(1), stream)
	}))
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	go server.Serve(listener)
	client := must(omma.NewClient("http://"+listener.Addr().String(), options...))
	t.Cleanup(func() {
		client.Close()
		server.Stop()
	})
	return client
}

// receive returns the next message, or nil at the end of the stream.
func receive[T any](stream grpc.ServerStream) *T {
	message := new(T)
	if stream.RecvMsg(message) != nil {
		return nil
	}
	return message
}

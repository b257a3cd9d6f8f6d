package omma

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"omma/ommav1"
)

// A Reason is a stable error identifier. Test for one with errors.Is(err, omma.ErrImageNotFound).
type Reason string

func (r Reason) Error() string { return string(r) }

// An Error is the failure of a request, or of one image in it.
type Error struct {
	Code codes.Code
	// Reason is empty if the error did not come from Omma, for example if the connection failed.
	Reason Reason
	// Message says what happened and what to do, for developers.
	Message string
	// Fields maps the path of each invalid request field, such as "images[2].id", to a description of the problem.
	Fields map[string]string
	// Metadata has details such as limit_name, limit and trace_id.
	Metadata map[string]string
	// RetryAfter is the minimum delay before a retry, or 0 if the server does not recommend retrying.
	RetryAfter time.Duration

	// The error that was being retried when the context ended.
	cause error
}

func (e *Error) Error() string {
	if e.Reason == "" {
		return fmt.Sprintf("omma: %s (%s)", e.Message, e.Code)
	}
	return fmt.Sprintf("omma: %s (%s)", e.Message, e.Reason)
}

// Is reports whether target is the error's [Reason], or the context error that corresponds to its code.
func (e *Error) Is(target error) bool {
	switch target {
	case context.Canceled:
		return e.Code == codes.Canceled
	case context.DeadlineExceeded:
		return e.Code == codes.DeadlineExceeded
	}
	return target == e.Reason
}

// Unwrap returns the failure that was being retried when the context ended, if there was one.
func (e *Error) Unwrap() error { return e.cause }

// GRPCStatus lets [status.Code] read the error.
func (e *Error) GRPCStatus() *status.Status { return status.New(e.Code, e.Message) }

// StatusError converts the per-item status in a response of the generated stubs to an [*Error], or to nil on success.
func StatusError(s *ommav1.Status) error {
	if s.GetCode() == 0 {
		return nil
	}
	return toError(status.ErrorProto(&statuspb.Status{Code: s.Code, Message: s.Message, Details: s.Details}))
}

// toError converts a non-nil gRPC or context error.
func toError(err error) *Error {
	if ommaErr, ok := errors.AsType[*Error](err); ok {
		return ommaErr
	}

	s, ok := status.FromError(err)
	if !ok {
		s = status.FromContextError(err)
	}
	e := &Error{Code: s.Code(), Message: s.Message()}
	if e.Code == codes.DeadlineExceeded {
		e.Reason = ErrDeadlineExceeded
	}

	for _, detail := range s.Details() {
		switch detail := detail.(type) {
		case *errdetails.ErrorInfo:
			if detail.Domain == "omma" {
				e.Reason = Reason(detail.Reason)
				e.Metadata = detail.Metadata
			}
		case *errdetails.RetryInfo:
			e.RetryAfter = detail.RetryDelay.AsDuration()
		case *errdetails.BadRequest:
			e.Fields = map[string]string{}
			for _, violation := range detail.FieldViolations {
				e.Fields[violation.Field] = violation.Description
			}
		}
	}
	return e
}

// withCause attaches the previous attempt's error to a timeout or cancellation, to explain why the request stalled.
func (e *Error) withCause(last *Error) *Error {
	if last != nil && (e.Code == codes.DeadlineExceeded || e.Code == codes.Canceled) {
		e.Message += "; the last failure was: " + last.Message
		e.cause = last
	}
	return e
}

func invalidArgument(format string, arguments ...any) error {
	return &Error{Code: codes.InvalidArgument, Reason: ErrInvalidArgument, Message: fmt.Sprintf(format, arguments...)}
}

func missingResultError() error {
	return &Error{Code: codes.Internal, Message: "the response lacks a result"}
}

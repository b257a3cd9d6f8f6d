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

// A Reason is the stable name of a failure. Test for one with errors.Is(err, omma.ErrImageNotFound).
type Reason string

func (r Reason) Error() string { return string(r) }

// An Error is the failure of a call, or of one image in it.
type Error struct {
	Code codes.Code
	// Reason is empty if the error is not Omma's, such as that of a broken connection.
	Reason Reason
	// Message says what happened and what to do, for developers.
	Message string
	// Fields has the problem of each wrong field of the request, by a path such as "images[2].id".
	Fields map[string]string
	// Metadata has facts such as limit_name, limit and trace_id.
	Metadata map[string]string
	// RetryAfter is the server's least pause before another attempt, or 0 if it does not advise one.
	RetryAfter time.Duration

	// What was retried when the time ran out.
	cause error
}

func (e *Error) Error() string {
	if e.Reason == "" {
		return fmt.Sprintf("omma: %s (%s)", e.Message, e.Code)
	}
	return fmt.Sprintf("omma: %s (%s)", e.Message, e.Reason)
}

// Is matches the error's [Reason], and by its code [context.Canceled] and [context.DeadlineExceeded].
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

// StatusError returns the [*Error] in a result of the generated stubs, or nil if the result has none.
func StatusError(s *ommav1.Status) error {
	if s.GetCode() == 0 {
		return nil
	}
	return typed(status.ErrorProto(&statuspb.Status{Code: s.Code, Message: s.Message, Details: s.Details}))
}

// typed converts an error of gRPC or of a context, which must not be nil.
func typed(err error) *Error {
	if known, ok := errors.AsType[*Error](err); ok {
		return known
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
				e.Reason, e.Metadata = Reason(detail.Reason), detail.Metadata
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

// after adds the failure that was being retried, which says more than "deadline exceeded".
func (e *Error) after(last *Error) *Error {
	if last != nil && (e.Code == codes.DeadlineExceeded || e.Code == codes.Canceled) {
		e.Message, e.cause = e.Message+"; the last failure was: "+last.Message, last
	}
	return e
}

func invalid(format string, arguments ...any) error {
	return &Error{Code: codes.InvalidArgument, Reason: ErrInvalidArgument, Message: fmt.Sprintf(format, arguments...)}
}

func noResult() error { return &Error{Code: codes.Internal, Message: "the answer lacks a result"} }

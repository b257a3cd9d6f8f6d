package omma

import (
	"fmt"
	"strings"
)

func mapSlice[From, To any](values []From, convert func(From) To) []To {
	converted := make([]To, len(values))
	for i, value := range values {
		converted[i] = convert(value)
	}
	return converted
}

// tryMapSlice converts each value, and stops at the first error.
func tryMapSlice[From, To any](values []From, convert func(From) (To, error)) ([]To, error) {
	converted := make([]To, len(values))
	for i, value := range values {
		var err error
		if converted[i], err = convert(value); err != nil {
			return nil, err
		}
	}
	return converted, nil
}

// nilIfZero converts a number to an optional protobuf field, so that 0 selects the server's default.
func nilIfZero(value float32) *float32 {
	if value == 0 {
		return nil
	}
	return &value
}

// enumName returns the name of a protobuf enum value in lowercase, without its prefix.
func enumName(value fmt.Stringer, prefix string) string {
	return strings.ToLower(strings.TrimPrefix(value.String(), prefix))
}

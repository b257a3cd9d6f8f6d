package omma

import (
	"encoding/json"
	"math"
	"reflect"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"omma/ommav1"
)

// Attributes are an image's key-value pairs, which filters can test.
//
// Requests accept any string, bool, integer or float type, [time.Time], [json.Number], and slices of strings. Responses
// contain string, bool, int64, float64, time.Time or []string.
type Attributes = map[string]any

func encodeAttributes(attributes Attributes) (map[string]*ommav1.AttributeValue, error) {
	encoded := make(map[string]*ommav1.AttributeValue, len(attributes))
	for name, value := range attributes {
		var err error
		if encoded[name], err = encodeValue(name, value); err != nil {
			return nil, err
		}
	}
	return encoded, nil
}

func encodeValue(name string, value any) (*ommav1.AttributeValue, error) {
	if number, ok := value.(json.Number); ok {
		var err error
		if strings.ContainsAny(string(number), ".eE") {
			value, err = number.Float64()
		} else {
			value, err = number.Int64()
		}
		if err != nil {
			return nil, invalidArgument("%q is %s, which does not fit into 64 bits", name, number)
		}
	}

	encoded := &ommav1.AttributeValue{}
	timestamp, isTime := value.(time.Time)
	switch v := reflect.ValueOf(value); {
	case isTime:
		encoded.Kind = &ommav1.AttributeValue_TimestampValue{TimestampValue: timestamppb.New(timestamp)}
	case v.Kind() == reflect.String:
		encoded.Kind = &ommav1.AttributeValue_StringValue{StringValue: v.String()}
	case v.Kind() == reflect.Bool:
		encoded.Kind = &ommav1.AttributeValue_BoolValue{BoolValue: v.Bool()}
	case v.CanInt():
		encoded.Kind = &ommav1.AttributeValue_IntegerValue{IntegerValue: v.Int()}
	case v.CanUint() && v.Uint() <= math.MaxInt64:
		encoded.Kind = &ommav1.AttributeValue_IntegerValue{IntegerValue: int64(v.Uint())}
	case v.CanFloat():
		encoded.Kind = &ommav1.AttributeValue_FloatValue{FloatValue: v.Float()}
	case v.Kind() == reflect.Slice:
		list := &ommav1.StringList{}
		for _, element := range v.Seq2() {
			text := reflect.ValueOf(element.Interface())
			if text.Kind() != reflect.String || text.Type() == reflect.TypeFor[json.Number]() {
				return nil, invalidArgument("%q has a %T, but a list can only have strings", name, element.Interface())
			}
			list.Values = append(list.Values, text.String())
		}
		encoded.Kind = &ommav1.AttributeValue_StringListValue{StringListValue: list}
	default:
		return nil, invalidArgument("%q is a %T, but must fit a string, bool, int64, float64, time.Time or []string", name, value)
	}
	return encoded, nil
}

// DecodeAttributes converts the attributes in a response from the generated stubs. Values of unknown types become nil.
func DecodeAttributes(encoded map[string]*ommav1.AttributeValue) Attributes {
	attributes := make(Attributes, len(encoded))
	for name, value := range encoded {
		attributes[name] = decodeValue(value)
	}
	return attributes
}

func decodeValue(value *ommav1.AttributeValue) any {
	switch kind := value.GetKind().(type) {
	case *ommav1.AttributeValue_StringValue:
		return kind.StringValue
	case *ommav1.AttributeValue_BoolValue:
		return kind.BoolValue
	case *ommav1.AttributeValue_IntegerValue:
		return kind.IntegerValue
	case *ommav1.AttributeValue_FloatValue:
		return kind.FloatValue
	case *ommav1.AttributeValue_TimestampValue:
		return kind.TimestampValue.AsTime()
	case *ommav1.AttributeValue_StringListValue:
		// Always return a non-nil slice, so that an empty list is marshaled to JSON as [] and not as null.
		return append([]string{}, kind.StringListValue.GetValues()...)
	}
	return nil
}

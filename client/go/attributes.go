package omma

import (
	"encoding/json"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"omma/ommav1"
)

// Attributes are an image's key-value pairs, which filters can test.
//
// Requests accept any string, bool, integer or float type, [time.Time], [json.Number], and slices of strings or of
// numbers. Responses contain string, bool, int64, float64, time.Time, []string or []float64.
type Attributes = map[string]any

// Lists store numbers as float64, which represents every integer up to this magnitude.
const maxExactInteger = 1 << 53

// An AttributeType is the declared type of an attribute. A write converts each value to that type, or fails.
type AttributeType = ommav1.AttributeType

// The types that an attribute can be declared with. String, integer and float attributes may also hold lists.
const (
	TypeString    = ommav1.AttributeType_ATTRIBUTE_TYPE_STRING
	TypeInteger   = ommav1.AttributeType_ATTRIBUTE_TYPE_INTEGER
	TypeFloat     = ommav1.AttributeType_ATTRIBUTE_TYPE_FLOAT
	TypeBoolean   = ommav1.AttributeType_ATTRIBUTE_TYPE_BOOLEAN
	TypeTimestamp = ommav1.AttributeType_ATTRIBUTE_TYPE_TIMESTAMP
)

// DeclareTypes returns the AttributeTypes setting for [Collection.Create] and [Collection.UpdateSettings].
func DeclareTypes(types map[string]AttributeType) []*ommav1.AttributeDeclaration {
	return mapSlice(slices.Sorted(maps.Keys(types)), func(name string) *ommav1.AttributeDeclaration {
		return &ommav1.AttributeDeclaration{Attribute: name, Type: types[name]}
	})
}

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
	case v.Kind() == reflect.Slice && v.Type().Elem() != reflect.TypeFor[byte]():
		return encodeListAttribute(name, v)
	default:
		return nil, invalidArgument("%q is a %T, but must fit a string, bool, int64, float64, time.Time, []string or []float64", name, value)
	}
	return encoded, nil
}

// encodeListAttribute encodes a slice of strings or of numbers. The kind of an empty list follows the slice's type.
func encodeListAttribute(name string, slice reflect.Value) (*ommav1.AttributeValue, error) {
	members, err := encodeList(name, slice.Interface())
	if err != nil {
		return nil, err
	}

	stringList := &ommav1.StringList{}
	numberList := &ommav1.NumberList{}
	for _, member := range members.Values {
		switch member := decodeValue(member).(type) {
		case string:
			stringList.Values = append(stringList.Values, member)
		case float64:
			numberList.Values = append(numberList.Values, member)
		case int64:
			if member < -maxExactInteger || member > maxExactInteger {
				return nil, invalidArgument("%q has %d, which is too large for a list of numbers: use strings", name, member)
			}
			numberList.Values = append(numberList.Values, float64(member))
		default:
			return nil, invalidArgument("%q has a %T, but a list can only have strings or numbers", name, member)
		}
	}

	isNumeric := len(numberList.Values) > 0 || slice.Type().Elem().ConvertibleTo(reflect.TypeFor[float64]())
	if !isNumeric {
		return &ommav1.AttributeValue{Kind: &ommav1.AttributeValue_StringListValue{StringListValue: stringList}}, nil
	}
	if len(stringList.Values) > 0 {
		return nil, invalidArgument("%q mixes strings and numbers, but a list can only have one of the two", name)
	}
	return &ommav1.AttributeValue{Kind: &ommav1.AttributeValue_NumberListValue{NumberListValue: numberList}}, nil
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
	case *ommav1.AttributeValue_NumberListValue:
		return append([]float64{}, kind.NumberListValue.GetValues()...)
	}
	return nil
}

package omma

import (
	"cmp"
	"reflect"

	"omma/ommav1"
)

// A Filter selects images by their attributes and ids. The zero Filter selects all; it may stand alone or in [And].
// A faulty filter fails the call that uses it.
type Filter struct {
	encoded *ommav1.Filter
	err     error
}

// Proto returns the filter for a request of the generated stubs.
func (f Filter) Proto() (*ommav1.Filter, error) { return f.encoded, f.err }

// Params are the values in the text of a filter, by their names without the "$". They have the types of [Attributes], or
// are slices of those for "in $name".
type Params = map[string]any

// Where is a filter as text, such as "color in $colors and price < $most". It has =, !=, <, <=, >, >=, between, in,
// exists(…), has words, begins with, within … km of (…), and, or, not and parentheses. The word id means the image's id.
//
// Never paste a value into the text: a parameter needs no quotes, and cannot change what the filter means. If the text has
// no parameters, params may be nil.
func Where(text string, params Params) Filter {
	filter := &ommav1.Filter{
		Condition:      &ommav1.Filter_Text{Text: text},
		Parameters:     map[string]*ommav1.AttributeValue{},
		ListParameters: map[string]*ommav1.ValueList{},
	}
	for name, value := range params {
		var err error
		if reflect.ValueOf(value).Kind() == reflect.Slice {
			filter.ListParameters[name], err = encodeList(name, value)
		} else {
			filter.Parameters[name], err = encodeValue(name, value)
		}
		if err != nil {
			return Filter{err: err}
		}
	}
	return Filter{encoded: filter}
}

// Equals holds if the attribute has this value, or is a list of strings that contains it.
func Equals(attribute string, value any) Filter {
	encoded, err := encodeValue(attribute, value)
	condition := &ommav1.EqualsCondition{Attribute: attribute, Value: encoded}
	return Filter{&ommav1.Filter{Condition: &ommav1.Filter_Equals{Equals: condition}}, err}
}

// In holds if the attribute equals one of the values. Without any, it holds for no image.
func In[T any](attribute string, values ...T) Filter {
	list, err := encodeList(attribute, values)
	condition := &ommav1.InCondition{Attribute: attribute, Values: list.GetValues()}
	return Filter{&ommav1.Filter{Condition: &ommav1.Filter_In{In: condition}}, err}
}

// IDs holds for the images with these ids. Without any, it holds for no image.
func IDs(ids ...string) Filter {
	return Filter{encoded: &ommav1.Filter{Condition: &ommav1.Filter_Ids{Ids: &ommav1.IdCondition{Ids: ids}}}}
}

// And holds if all of 1 to 64 filters do. No text in one of them can change what the others mean.
func And(filters ...Filter) Filter {
	list, err := nest(filters...)
	return Filter{&ommav1.Filter{Condition: &ommav1.Filter_AllOf{AllOf: list}}, err}
}

// Or holds if at least one of 1 to 64 filters does.
func Or(filters ...Filter) Filter {
	list, err := nest(filters...)
	return Filter{&ommav1.Filter{Condition: &ommav1.Filter_AnyOf{AnyOf: list}}, err}
}

// Not holds if the filter does not, which includes images that lack its attributes.
func Not(filter Filter) Filter {
	list, err := nest(filter)
	return Filter{&ommav1.Filter{Condition: &ommav1.Filter_Not{Not: list.Filters[0]}}, err}
}

// nest sends a zero Filter as an empty text, which the server refuses wherever it could do harm.
func nest(filters ...Filter) (list *ommav1.FilterList, err error) {
	list = &ommav1.FilterList{}
	for _, filter := range filters {
		list.Filters = append(list.Filters, cmp.Or(filter.encoded, Where("", nil).encoded))
		err = cmp.Or(err, filter.err)
	}
	return list, err
}

func encodeList(name string, slice any) (*ommav1.ValueList, error) {
	list := &ommav1.ValueList{}
	for _, element := range reflect.ValueOf(slice).Seq2() {
		value, err := encodeValue(name, element.Interface())
		if err != nil {
			return nil, err
		}
		list.Values = append(list.Values, value)
	}
	return list, nil
}

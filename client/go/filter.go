package omma

import (
	"cmp"
	"reflect"

	"omma/ommav1"
)

// A Filter selects images by their attributes and IDs. The zero Filter matches all images, and may be used alone or in
// [And]. An invalid filter causes an error in the method that uses it.
type Filter struct {
	encoded *ommav1.Filter
	err     error
}

// Proto returns the filter for a request of the generated stubs.
func (f Filter) Proto() (*ommav1.Filter, error) { return f.encoded, f.err }

// Params maps the parameter names of a filter expression, without the "$", to values. Values have the same types as
// [Attributes], or are slices of those types for "in $name".
type Params = map[string]any

// Where creates a filter from an expression such as "color in $colors and price < $max". Expressions support =, !=, <,
// <=, >, >=, between, in, exists(…), has words, begins with, within … km of (…), and, or, not and parentheses. The name
// "id" refers to the image ID.
//
// Pass values as parameters instead of concatenating strings. Parameters need no quoting, and prevent injection. If
// there are none, params may be nil.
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

// Equals matches if the attribute has this value, or is a list that contains it.
func Equals(attribute string, value any) Filter {
	encoded, err := encodeValue(attribute, value)
	condition := &ommav1.EqualsCondition{Attribute: attribute, Value: encoded}
	return Filter{&ommav1.Filter{Condition: &ommav1.Filter_Equals{Equals: condition}}, err}
}

// In matches if the attribute equals one of the values. An empty list matches no image.
func In[T any](attribute string, values ...T) Filter {
	list, err := encodeList(attribute, values)
	condition := &ommav1.InCondition{Attribute: attribute, Values: list.GetValues()}
	return Filter{&ommav1.Filter{Condition: &ommav1.Filter_In{In: condition}}, err}
}

// IDs matches the images with these IDs. An empty list matches no image.
func IDs(ids ...string) Filter {
	return Filter{encoded: &ommav1.Filter{Condition: &ommav1.Filter_Ids{Ids: &ommav1.IdCondition{Ids: ids}}}}
}

// And matches if all filters match. It takes 1 to 64 filters. Each filter is parsed separately, so an "or" in one
// filter cannot bypass the others.
func And(filters ...Filter) Filter {
	list, err := encodeFilters(filters...)
	return Filter{&ommav1.Filter{Condition: &ommav1.Filter_AllOf{AllOf: list}}, err}
}

// Or matches if at least one filter matches. It takes 1 to 64 filters.
func Or(filters ...Filter) Filter {
	list, err := encodeFilters(filters...)
	return Filter{&ommav1.Filter{Condition: &ommav1.Filter_AnyOf{AnyOf: list}}, err}
}

// Not matches if the filter does not, which includes images that lack its attributes.
func Not(filter Filter) Filter {
	list, err := encodeFilters(filter)
	return Filter{&ommav1.Filter{Condition: &ommav1.Filter_Not{Not: list.Filters[0]}}, err}
}

// encodeFilters encodes operands. A zero Filter becomes an empty expression. The server rejects an empty expression
// where it could match more images than intended, such as in a bulk delete.
func encodeFilters(filters ...Filter) (list *ommav1.FilterList, err error) {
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

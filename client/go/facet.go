package omma

import (
	"context"

	"omma/ommav1"
)

// A Facet counts the hits of a search by the values of an attribute, or by numeric ranges. A hit with a list counts
// once for each distinct value or range.
type Facet struct {
	Attribute string
	// MaxValues is the maximum number of values to return: up to 1000; 0 means 10.
	MaxValues uint32
	// Boundaries counts by ranges instead of by values. For example, 50 and 100 give the ranges below 50, from 50 to
	// below 100, and from 100.
	Boundaries []float64
}

func (f Facet) encode() *ommav1.Facet {
	return &ommav1.Facet{Attribute: f.Attribute, MaxValues: f.MaxValues, Boundaries: f.Boundaries}
}

// FacetCounts is the result of a [Facet]. It has Ranges if the facet has boundaries, and otherwise Values.
type FacetCounts struct {
	Attribute string
	// Values is ordered by descending count.
	Values []FacetValue
	// Ranges is in ascending order, and includes ranges without hits.
	Ranges []FacetRange
	// Truncated reports whether less frequent values were omitted.
	Truncated bool
	// Min and Max are the lowest and highest number among the hits' values, or nil if no hit has a number.
	Min, Max *float64
}

// A FacetValue is the number of hits or images with one value of an attribute.
type FacetValue struct {
	// Value is a string, bool, int64, float64 or [time.Time].
	Value any
	Count int64
}

// A FacetRange is the number of hits in a numeric range.
type FacetRange struct {
	// AtLeast is nil for the first range, and LessThan is nil for the last one.
	AtLeast, LessThan *float64
	Count             int64
}

func decodeFacet(facet *ommav1.FacetCounts) FacetCounts {
	counts := FacetCounts{Attribute: facet.Attribute, Truncated: facet.Truncated, Min: facet.Min, Max: facet.Max}
	for _, v := range facet.Values {
		counts.Values = append(counts.Values, FacetValue{Value: decodeValue(v.Value), Count: int64(v.Count)})
	}
	for _, r := range facet.Ranges {
		counts.Ranges = append(counts.Ranges, FacetRange{AtLeast: r.AtLeast, LessThan: r.LessThan, Count: int64(r.Count)})
	}
	return counts
}

// A Total is the size of a result set: see [Query.IncludeTotal].
type Total struct {
	Count int64
	// Capped reports whether the query has more hits than [Query.MaxTotal]. The count, the facets and the sorting then
	// cover only the best of them.
	Capped bool
}

func decodeTotal(total *ommav1.Total) *Total {
	if total == nil {
		return nil
	}
	return &Total{Count: int64(total.Count), Capped: total.Capped}
}

// CountOptions configure [Collection.CountBy]. The zero value counts all images.
type CountOptions struct {
	Filter Filter
	// MaxValues is the maximum number of values to return: up to 1000; 0 means 100.
	MaxValues uint32
	// Period truncates timestamps to the day, month or year in UTC, which gives a date histogram.
	Period ommav1.Period
}

// ValueCounts is the result of [Collection.CountBy].
type ValueCounts struct {
	// Values is ordered by descending count.
	Values []FacetValue
	// Truncated reports whether less frequent values were omitted.
	Truncated bool
	// RankingUncertain reports whether an omitted value may be more frequent than one in Values. The counts are exact.
	RankingUncertain bool
	Warnings
}

// CountBy counts the stored images for each value of an attribute. To count the hits of a search, use [Query.Facets].
func (c *Collection) CountBy(ctx context.Context, attribute string, options CountOptions) (ValueCounts, error) {
	if options.Filter.err != nil {
		return ValueCounts{}, options.Filter.err
	}
	response, err := c.images.CountImages(ctx, &ommav1.CountImagesRequest{
		Collection:  c.name,
		Consistency: c.consistency,
		Attributes:  []string{attribute},
		Filter:      options.Filter.encoded,
		MaxValues:   options.MaxValues,
		Period:      options.Period,
	})
	if err != nil {
		return ValueCounts{}, err
	}
	if len(response.Attributes) != 1 {
		return ValueCounts{}, missingResultError()
	}

	counts := ValueCounts{
		Truncated:        response.Attributes[0].Truncated,
		RankingUncertain: response.Attributes[0].RankingUncertain,
		Warnings:         decodeWarnings(response),
	}
	for _, v := range response.Attributes[0].Values {
		counts.Values = append(counts.Values, FacetValue{Value: decodeValue(v.Value), Count: int64(v.ImageCount)})
	}
	return counts, nil
}

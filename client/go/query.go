package omma

import (
	"cmp"
	"math"

	"omma/ommav1"
)

// A Box is a rectangle in a picture: Left, Top, Width and Height, in fractions from 0 to 1.
type Box = ommav1.BoundingBox

// A Query says what to search for. It has exactly one of Picture, Text, ImageID, Embedding and Terms.
// [ommav1.Query] describes the options in full.
type Query struct {
	// Picture is the content of a file, such as a JPEG.
	Picture []byte
	// Text describes the images, such as "a red bicycle".
	Text string
	// ParseDates turns a date in Text, such as "in March 2022", into a filter on the attribute taken. See [Page.DateFilter].
	ParseDates bool
	// ImageID asks for more like this stored image, which is itself no hit.
	ImageID   string
	Embedding []float32
	// Terms combine up to 16 of the above, with weights.
	Terms []*ommav1.Term
	// Box makes only this part of Picture or ImageID the query.
	Box *Box

	Filter Filter
	// K is the number of hits of a page: up to 1000; 0 means 10.
	K int
	// PageToken is the [Page.NextPageToken] of the previous page of the same query.
	PageToken string
	// MinScore (-1 to 1) and MinRelevance (0 to 1) leave out worse hits.
	MinScore, MinRelevance *float32
	// Fields names the fields to compare, and so the models. Empty means the collection's default.
	Fields []string
	// GroupBy allows only GroupSize hits for each value of this attribute; 0 means 1.
	GroupBy   string
	GroupSize uint32
	// CollapseDuplicates keeps only the best hit of each group of duplicates.
	CollapseDuplicates bool
	// Diversity says how much the hits of a page should differ from each other: 0 to 1.
	Diversity float32

	// AttributeNames chooses the attributes that hits bring. Nil means all, and an empty slice none.
	AttributeNames []string
	// IncludeThumbnail lets each hit bring a small JPEG.
	IncludeThumbnail bool
}

func (q Query) encode(collection string) (*ommav1.SearchRequest, error) {
	if q.K < 0 || q.K > math.MaxInt32 {
		return nil, invalid("K is %d, but must be from 0 to 1000", q.K)
	}
	query := &ommav1.Query{
		Terms: q.Terms, Box: q.Box, Filter: q.Filter.encoded, K: uint32(cmp.Or(q.K, 10)),
		MinScore: q.MinScore, MinRelevance: q.MinRelevance, CollapseDuplicates: q.CollapseDuplicates, ParseDates: q.ParseDates,
		Fields: each(q.Fields, func(name string) *ommav1.WeightedField { return &ommav1.WeightedField{Name: name} }),
	}
	targets := min(len(q.Terms), 1)
	if len(q.Picture) > 0 {
		query.Target, targets = &ommav1.Query_Picture{Picture: q.Picture}, targets+1
	}
	if q.Text != "" {
		query.Target, targets = &ommav1.Query_Text{Text: q.Text}, targets+1
	}
	if q.ImageID != "" {
		query.Target, targets = &ommav1.Query_ImageId{ImageId: q.ImageID}, targets+1
	}
	if len(q.Embedding) > 0 {
		query.Target, targets = &ommav1.Query_Embedding{Embedding: &ommav1.Embedding{Values: q.Embedding}}, targets+1
	}
	if targets != 1 {
		return nil, invalid("a query needs exactly one of Picture, Text, ImageID, Embedding and Terms, but has %d", targets)
	}
	if q.GroupBy != "" || q.GroupSize != 0 {
		query.GroupBy = &ommav1.GroupBy{Attribute: q.GroupBy, MaxHits: q.GroupSize}
	}
	if q.Diversity != 0 {
		query.Diversity = &q.Diversity
	}
	return &ommav1.SearchRequest{
		Collection: collection, Query: query, PageToken: q.PageToken,
		IncludeAttributes: q.AttributeNames == nil, AttributeNames: q.AttributeNames, IncludeThumbnail: q.IncludeThumbnail,
	}, q.Filter.err
}

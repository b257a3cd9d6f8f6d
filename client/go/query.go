package omma

import (
	"cmp"
	"math"

	"omma/ommav1"
)

// A Box is a rectangle in an image: Left, Top, Width and Height, in fractions from 0 to 1.
type Box = ommav1.BoundingBox

// A Query describes a search. It has exactly one of Image, Text, ImageID, Embedding and Targets.
// [ommav1.Query] describes the options in full.
type Query struct {
	// Image is the content of a file, such as a JPEG.
	Image []byte
	// Text describes the images, such as "a red bicycle".
	Text string
	// ParseDates turns a date in Text, such as "in March 2022", into a filter on the attribute "taken". See
	// [Page.DateFilter].
	ParseDates bool
	// ImageID searches for images that are similar to this stored image, which is excluded from the hits.
	ImageID   string
	Embedding []float32
	// Targets combines up to 16 weighted query inputs: images, texts, image IDs or embeddings.
	Targets []*ommav1.WeightedTarget
	// Box restricts the query to a region of Image or ImageID.
	Box *Box

	Filter Filter
	// K is the number of hits of a page: up to 1000; 0 means 10.
	K int
	// PageToken is the [Page.NextPageToken] of the previous page of the same query.
	PageToken string
	// MinScore (-1 to 1) and MinRelevance (0 to 1) exclude hits below these thresholds.
	MinScore, MinRelevance *float32
	// Fields names the fields to search, which determine the models. Empty means the collection's default field.
	Fields []string
	// GroupBy limits the hits to GroupSize for each value of this attribute. A GroupSize of 0 means 1.
	GroupBy   string
	GroupSize uint32
	// CollapseDuplicates keeps only the best hit of each group of duplicates.
	CollapseDuplicates bool
	// Diversity controls how much the hits of a page should differ from each other: 0 to 1.
	Diversity float32

	// AttributeNames selects the attributes to include in hits. Nil means all, and an empty slice means none.
	AttributeNames []string
	// IncludeThumbnail adds a small JPEG to each hit.
	IncludeThumbnail bool
}

func (q Query) encode(collection string) (*ommav1.SearchRequest, error) {
	if q.K < 0 || q.K > math.MaxInt32 {
		return nil, invalidArgument("K is %d, but must be from 0 to 1000", q.K)
	}

	query := &ommav1.Query{
		Targets:            q.Targets,
		Box:                q.Box,
		Filter:             q.Filter.encoded,
		K:                  uint32(cmp.Or(q.K, 10)),
		MinScore:           q.MinScore,
		MinRelevance:       q.MinRelevance,
		CollapseDuplicates: q.CollapseDuplicates,
		ParseDates:         q.ParseDates,
		Fields:             mapSlice(q.Fields, func(name string) *ommav1.WeightedField { return &ommav1.WeightedField{Name: name} }),
	}

	// Count how many of the mutually exclusive fields are set. Targets counts as one.
	targetCount := min(len(q.Targets), 1)
	if len(q.Image) > 0 {
		query.Target = &ommav1.Query_Image{Image: q.Image}
		targetCount++
	}
	if q.Text != "" {
		query.Target = &ommav1.Query_Text{Text: q.Text}
		targetCount++
	}
	if q.ImageID != "" {
		query.Target = &ommav1.Query_ImageId{ImageId: q.ImageID}
		targetCount++
	}
	if len(q.Embedding) > 0 {
		query.Target = &ommav1.Query_Embedding{Embedding: &ommav1.Embedding{Values: q.Embedding}}
		targetCount++
	}
	if targetCount != 1 {
		return nil, invalidArgument("a query needs exactly one of Image, Text, ImageID, Embedding and Targets, but has %d", targetCount)
	}

	if q.GroupBy != "" || q.GroupSize != 0 {
		query.GroupBy = &ommav1.GroupBy{Attribute: q.GroupBy, MaxHits: q.GroupSize}
	}
	if q.Diversity != 0 {
		query.Diversity = &q.Diversity
	}
	return &ommav1.SearchRequest{
		Collection:        collection,
		Query:             query,
		PageToken:         q.PageToken,
		IncludeAttributes: q.AttributeNames == nil,
		AttributeNames:    q.AttributeNames,
		IncludeThumbnail:  q.IncludeThumbnail,
	}, q.Filter.err
}

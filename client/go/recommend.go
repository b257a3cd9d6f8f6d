package omma

import (
	"context"

	"omma/ommav1"
)

// A RecommendQuery describes a user's taste by example. The fields that it shares with [Query] have the same meaning.
type RecommendQuery struct {
	// Likes and Dislikes are the IDs of up to 1000 stored images, with at least one like. They are excluded from the
	// hits, and may change from page to page.
	Likes, Dislikes []string
	// Field chooses the model. Empty means the collection's default field.
	Field string

	Filter             Filter
	K                  int
	PageToken          string
	CollapseDuplicates bool
	Diversity          float32
	AttributeNames     []string
	IncludeThumbnail   bool
}

// Recommendations is one page of recommended images.
type Recommendations struct {
	// Hits and NextPageToken are as in a [Page].
	Hits          []Hit
	NextPageToken string
	// UnknownIDs lists the examples that were ignored, because they do not exist or lack the field.
	UnknownIDs []string
	Warnings
}

// Recommend clusters the liked images into interests, and returns a proportional share of hits for each interest. It
// fails with [ErrImageNotFound] if none of the liked images exists.
func (c *Collection) Recommend(ctx context.Context, query RecommendQuery) (Recommendations, error) {
	if query.Filter.err != nil {
		return Recommendations{}, query.Filter.err
	}
	responses, err := fetchFullPage(query.K, query.PageToken, func(k uint32, token string) (*ommav1.RecommendResponse, error) {
		return c.searches.Recommend(ctx, &ommav1.RecommendRequest{
			Collection:         c.name,
			Consistency:        c.consistency,
			Likes:              query.Likes,
			Dislikes:           query.Dislikes,
			Field:              query.Field,
			Filter:             query.Filter.encoded,
			K:                  k,
			PageToken:          token,
			CollapseDuplicates: query.CollapseDuplicates,
			Diversity:          nilIfZero(query.Diversity),
			IncludeAttributes:  query.AttributeNames == nil,
			AttributeNames:     query.AttributeNames,
			IncludeThumbnail:   query.IncludeThumbnail,
		})
	})
	if err != nil {
		return Recommendations{}, err
	}

	page := Recommendations{UnknownIDs: responses[0].UnknownIds, Warnings: decodeWarnings(responses[0])}
	page.Hits, page.NextPageToken = joinHits(responses)
	return page, nil
}

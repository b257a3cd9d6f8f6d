package omma

import (
	"context"
	"iter"

	"omma/ommav1"
)

// A Hit is an image that a search has found.
type Hit struct {
	ID string
	// Score is the cosine similarity to the query: -1 to 1. What is good depends on the model.
	Score float32
	// Relevance is from 0 to 1, and at least 0.5 for images that really match. It is nil if the model is not calibrated.
	Relevance *float32
	// Attributes, FileAttributes and Fields are as in an [Image].
	Attributes, FileAttributes, Fields Attributes
	// Box is the part of the image that has the score, or nil for all of it.
	Box *Box
	// Verified means that the query's own picture was found at Box.
	Verified bool
	// Thumbnail is a small JPEG, with [Query.IncludeThumbnail].
	Thumbnail []byte
}

func decodeHit(h *ommav1.Hit) Hit {
	return Hit{
		ID: h.Id, Score: h.Score, Relevance: h.Relevance, Box: h.Box, Verified: h.Verified, Thumbnail: h.Thumbnail,
		Attributes:     DecodeAttributes(h.Attributes),
		FileAttributes: DecodeAttributes(h.FileAttributes),
		Fields:         DecodeAttributes(h.Fields),
	}
}

// A Page is the answer to a search.
type Page struct {
	// Hits has the best first.
	Hits []Hit
	// NextPageToken is for [Query.PageToken], and empty if there are no more hits. The last page may have no hits.
	NextPageToken string
	// UnknownWords were ignored, because the model does not know them.
	UnknownWords []string
	// If no image satisfies the filter, these are its attributes that no image has, or only with another type.
	UnknownAttributes, MistypedAttributes []string
	// MissingCounts has the number of images that could not be found because they lack a field, by the field's name.
	MissingCounts map[string]uint64
	// DateFilter is the filter that [Query.ParseDates] has made of a date in the query text, or empty.
	DateFilter string
}

// IDs returns the ids of the hits.
func (p Page) IDs() []string { return each(p.Hits, func(hit Hit) string { return hit.ID }) }

// Search returns one page of hits. It takes several calls if they do not fit into one answer.
func (c *Collection) Search(ctx context.Context, query Query) (Page, error) {
	request, err := query.encode(c.name)
	if err != nil {
		return Page{}, err
	}
	hits := []Hit{}
	for {
		answer, err := c.searches.Search(ctx, request)
		if err != nil {
			return Page{}, err
		}
		hits = append(hits, each(answer.Hits, decodeHit)...)
		count := uint32(len(answer.Hits))
		if !answer.Truncated || count == 0 || count >= request.Query.K {
			return Page{
				Hits: hits, NextPageToken: answer.NextPageToken, UnknownWords: answer.UnknownWords, MissingCounts: answer.MissingCounts,
				UnknownAttributes: answer.UnknownAttributes, MistypedAttributes: answer.MistypedAttributes,
				DateFilter: answer.Reading.GetFilter(),
			}, nil
		}
		request.PageToken, request.Query.K = answer.NextPageToken, request.Query.K-count
	}
}

// Hits iterates over the hits of page after page: break when you have enough. It ends after an error, such as
// [ErrInvalidArgument] for a page that would begin after 10,000 hits.
func (c *Collection) Hits(ctx context.Context, query Query) iter.Seq2[Hit, error] {
	return paged(query.PageToken, func(token string) ([]Hit, string, error) {
		next := query
		next.PageToken = token
		page, err := c.Search(ctx, next)
		return page.Hits, page.NextPageToken, err
	})
}

// An EmbedInput has either a Picture or a Text.
type EmbedInput struct {
	Picture []byte
	Text    string
	// Field chooses the model. Empty means the field that a search would use.
	Field string
}

// An Embedding is a vector of unit length.
type Embedding struct {
	// Values is nil if a text names nothing that the model knows.
	Values []float32
	// Field is the name of its field. Only embeddings of the same field can be compared.
	Field        string
	UnknownWords []string
}

// Embed returns the embedding of a picture or a text, and stores nothing.
func (c *Collection) Embed(ctx context.Context, input EmbedInput) (Embedding, error) {
	request := &ommav1.EmbedRequest{
		Collection: c.name, Field: input.Field, Inputs: []*ommav1.EmbedInput{{Picture: input.Picture, Text: input.Text}},
	}
	var result *ommav1.EmbedResult
	answer, err := c.searches.Embed(ctx, request, checkAnswer{check: func(answer any) error {
		results := answer.(*ommav1.EmbedResponse).Results
		if len(results) != 1 {
			return noResult()
		}
		result = results[0]
		return StatusError(result.Error)
	}})
	if err != nil {
		return Embedding{}, err
	}
	return Embedding{Values: result.Embedding.GetValues(), Field: answer.Field, UnknownWords: result.UnknownWords}, nil
}

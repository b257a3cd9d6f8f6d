package omma

import (
	"context"
	"iter"

	"omma/ommav1"
)

// A Hit is an image that a search has found.
//
// Its Attributes are the key-value pairs that you stored, its FileAttributes are the file's metadata, and its Fields
// are values that the server has computed.
type Hit struct {
	ID string
	// Score is the cosine similarity to the query: -1 to 1. Typical values depend on the model.
	Score float32
	// Relevance is from 0 to 1, and at least 0.5 for images that really match. It is nil if the model is not calibrated.
	Relevance *float32
	// Attributes, FileAttributes and Fields are as in an [Image].
	Attributes, FileAttributes, Fields Attributes
	// Box is the best-matching region of the image, or nil for the whole image.
	Box *Box
	// Verified reports whether geometric verification located the query image at Box.
	Verified bool
	// Thumbnail is a small JPEG. It requires [Query.IncludeThumbnail].
	Thumbnail []byte
}

func decodeHit(h *ommav1.Hit) Hit {
	return Hit{
		ID:             h.Id,
		Score:          h.Score,
		Relevance:      h.Relevance,
		Box:            h.Box,
		Verified:       h.Verified,
		Thumbnail:      h.Thumbnail,
		Attributes:     DecodeAttributes(h.Attributes),
		FileAttributes: DecodeAttributes(h.FileAttributes),
		Fields:         DecodeAttributes(h.Fields),
	}
}

// A Page is one page of search results.
type Page struct {
	// Hits is ordered from best to worst.
	Hits []Hit
	// NextPageToken fetches the next page when passed as [Query.PageToken]. It is empty if there are no more hits.
	// The last page may have no hits.
	NextPageToken string
	// UnknownWords were ignored, because the model does not know them.
	UnknownWords []string
	// UnknownAttributes and MistypedAttributes explain why a filter matches nothing. They list the attributes that no
	// image has, and the attributes that the filter compares with a value of the wrong type.
	UnknownAttributes, MistypedAttributes []string
	// MissingCounts maps field names to the number of images that were not searched because they lack that field.
	MissingCounts map[string]uint64
	// DateFilter is the filter that [Query.ParseDates] derived from a date in the query text, or empty.
	DateFilter string
}

// IDs returns the IDs of the hits.
func (p Page) IDs() []string { return mapSlice(p.Hits, func(hit Hit) string { return hit.ID }) }

// Search returns one page of hits. It sends several requests if the page exceeds the response size limit.
func (c *Collection) Search(ctx context.Context, query Query) (Page, error) {
	request, err := query.encode(c.name)
	if err != nil {
		return Page{}, err
	}
	hits := []Hit{}
	for {
		response, err := c.searches.Search(ctx, request)
		if err != nil {
			return Page{}, err
		}
		hits = append(hits, mapSlice(response.Hits, decodeHit)...)
		count := uint32(len(response.Hits))
		if !response.Truncated || count == 0 || count >= request.Query.K {
			return Page{
				Hits:               hits,
				NextPageToken:      response.NextPageToken,
				UnknownWords:       response.UnknownWords,
				MissingCounts:      response.MissingCounts,
				UnknownAttributes:  response.UnknownAttributes,
				MistypedAttributes: response.MistypedAttributes,
				DateFilter:         response.ParsedQuery.GetFilter(),
			}, nil
		}
		request.PageToken = response.NextPageToken
		request.Query.K -= count
	}
}

// Hits iterates over all hits, and fetches pages as needed. It ends after an error, such as
// [ErrInvalidArgument] for a page that would begin after 10,000 hits.
func (c *Collection) Hits(ctx context.Context, query Query) iter.Seq2[Hit, error] {
	return paginate(query.PageToken, func(token string) ([]Hit, string, error) {
		next := query
		next.PageToken = token
		page, err := c.Search(ctx, next)
		return page.Hits, page.NextPageToken, err
	})
}

// An EmbedInput has either an Image or a Text.
type EmbedInput struct {
	Image []byte
	Text  string
	// Field chooses the model. Empty means the field that a search would use.
	Field string
}

// An Embedding is a vector of unit length.
type Embedding struct {
	// Values is nil if the text is entirely outside the model's vocabulary.
	Values []float32
	// Field is the field whose model computed the embedding. Only embeddings of the same field can be compared.
	Field        string
	UnknownWords []string
}

// Embed returns the embedding of an image or a text, and stores nothing.
func (c *Collection) Embed(ctx context.Context, input EmbedInput) (Embedding, error) {
	request := &ommav1.EmbedRequest{
		Collection: c.name,
		Field:      input.Field,
		Inputs:     []*ommav1.EmbedInput{{Image: input.Image, Text: input.Text}},
	}
	var result *ommav1.EmbedResult
	response, err := c.searches.Embed(ctx, request, responseValidator{check: func(response any) error {
		results := response.(*ommav1.EmbedResponse).Results
		if len(results) != 1 {
			return missingResultError()
		}
		result = results[0]
		return StatusError(result.Error)
	}})
	if err != nil {
		return Embedding{}, err
	}
	return Embedding{Values: result.Embedding.GetValues(), Field: response.Field, UnknownWords: result.UnknownWords}, nil
}

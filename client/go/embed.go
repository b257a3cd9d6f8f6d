package omma

import (
	"context"

	"omma/ommav1"
)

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

package omma

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"omma/ommav1"
)

// A NewImage is an image to store, with a picture or with embeddings.
type NewImage struct {
	// ID is chosen by you: 1 to 256 bytes of UTF-8.
	ID string
	// Picture is the content of a file, such as a JPEG.
	Picture []byte
	// Embedding was computed elsewhere, and stands in place of a picture.
	Embedding []float32
	// Embeddings were computed elsewhere, for the fields with these names.
	Embeddings map[string][]float32
	// Attributes replace all that the image had. [Collection.Update] changes single ones.
	Attributes Attributes
	// IfMatch is the [Image.ETag] that the stored image must have. Otherwise the error is [ErrImageChanged].
	IfMatch string
	// IfAbsent demands that there is no image with this id. Otherwise the error is [ErrImageChanged].
	IfAbsent bool
	// DropContent lets embeddings replace a stored picture and its thumbnail. Otherwise that is [ErrImageHasContent].
	DropContent bool
}

func (n NewImage) encode() (*ommav1.NewImage, error) {
	attributes, err := encodeAttributes(n.Attributes)
	image := &ommav1.NewImage{
		Id: n.ID, Attributes: attributes, IfMatch: n.IfMatch, IfAbsent: n.IfAbsent, DropContent: n.DropContent,
		Embeddings: map[string]*ommav1.Embedding{},
	}
	for field, values := range n.Embeddings {
		image.Embeddings[field] = &ommav1.Embedding{Values: values}
	}
	switch {
	case n.Picture != nil && n.Embedding != nil:
		return nil, invalid("%q has a Picture and an Embedding: leave one out, or name the field in Embeddings", n.ID)
	case n.Picture != nil:
		image.Content = &ommav1.NewImage_Picture{Picture: n.Picture}
	case n.Embedding != nil:
		image.Content = &ommav1.NewImage_Embedding{Embedding: &ommav1.Embedding{Values: n.Embedding}}
	}
	return image, err
}

// An Update changes attributes of a stored image, and leaves all else as it is.
type Update struct {
	ID string
	// Set has the attributes to add or overwrite.
	Set Attributes
	// Remove names the attributes to remove. The image need not have them.
	Remove []string
	// IfMatch is the [Image.ETag] that the image must have. Otherwise the error is [ErrImageChanged].
	IfMatch string
	// Condition must hold for the image. Otherwise the error is [ErrConditionNotMet].
	Condition Filter
}

// An Effect says what a write has done.
type Effect string

// The effects. An update that changes something counts as Replaced.
const (
	Created   Effect = "created"
	Replaced  Effect = "replaced"
	Unchanged Effect = "unchanged"
)

// A Result is the outcome of a write for one image. It has an Effect or an Err.
type Result struct {
	ID     string
	Effect Effect
	// DroppedFields names the fields in which the replaced image had a value, and the new one has none.
	DroppedFields []string
	Err           error
}

func decodeResult(id string, result *ommav1.WriteResult) Result {
	if result == nil {
		return Result{ID: id, Err: noResult()}
	}
	if err := StatusError(result.Error); err != nil {
		return Result{ID: id, Err: err}
	}
	effect := strings.ToLower(strings.TrimPrefix(result.Effect.String(), "WRITE_EFFECT_"))
	return Result{ID: id, Effect: Effect(effect), DroppedFields: result.DroppedFields}
}

// Put stores an image, or replaces the one with its id. When it returns, the image is durable and searches find it.
// [Collection.Upload] is faster for many.
func (c *Collection) Put(ctx context.Context, image NewImage) (Result, error) {
	result := write([]string{image.ID}, func(check grpc.CallOption) error {
		encoded, err := image.encode()
		if err != nil {
			return err
		}
		request := &ommav1.UpsertImagesRequest{Collection: c.name, Images: []*ommav1.NewImage{encoded}}
		_, err = c.images.UpsertImages(ctx, request, check)
		return err
	})[0]
	return result, result.Err
}

// Update changes attributes of up to 1000 different images, without their pictures. Each update is atomic, and has its
// own result, in the same order. The error joins those of all results; the other updates have taken effect.
func (c *Collection) Update(ctx context.Context, updates ...Update) ([]Result, error) {
	if len(updates) == 0 {
		return nil, nil
	}
	ids := each(updates, func(u Update) string { return u.ID })
	results := write(ids, func(check grpc.CallOption) error {
		request := &ommav1.UpdateAttributesRequest{Collection: c.name}
		for _, u := range updates {
			set, err := encodeAttributes(u.Set)
			if err := cmp.Or(err, u.Condition.err); err != nil {
				return err
			}
			request.Updates = append(request.Updates, &ommav1.AttributeUpdate{
				Id: u.ID, Set: set, Remove: u.Remove, IfMatch: u.IfMatch, Condition: u.Condition.encoded,
			})
		}
		_, err := c.images.UpdateAttributes(ctx, request, check)
		return err
	})
	// A failure of the whole call is in each result, and is only named once.
	return results, errors.Join(slices.Compact(each(results, func(r Result) error { return r.Err }))...)
}

// write has a call repeated until each image has a final result. Those that never get one have the call's error.
func write(ids []string, call func(check grpc.CallOption) error) []Result {
	results, final := make([]Result, len(ids)), make([]bool, len(ids))
	err := call(checkAnswer{check: func(answer any) (rejection error) {
		answered := make([]*ommav1.WriteResult, len(ids))
		copy(answered, answer.(interface{ GetResults() []*ommav1.WriteResult }).GetResults())
		for i, id := range ids {
			if final[i] {
				continue
			}
			results[i] = decodeResult(id, answered[i])
			if final[i] = results[i].Err == nil || !typed(results[i].Err).isTransient(); !final[i] {
				rejection = results[i].Err
			}
		}
		return rejection
	}})
	for i, id := range ids {
		if !final[i] {
			results[i] = Result{ID: id, Err: err}
		}
	}
	return results
}

// Delete deletes up to 1000 images, and returns how many of them existed.
func (c *Collection) Delete(ctx context.Context, ids ...string) (int, error) {
	if len(ids) == 0 {
		return 0, nil
	}
	answer, err := c.images.DeleteImages(ctx, &ommav1.DeleteImagesRequest{Collection: c.name, Ids: ids})
	return int(answer.GetDeletedCount()), err
}

func each[From, To any](values []From, convert func(From) To) []To {
	converted := make([]To, len(values))
	for i, value := range values {
		converted[i] = convert(value)
	}
	return converted
}

package omma_test

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"omma"
	"omma/ommav1"
)

// numbers creates a collection of the images "0", "1", … with their number as n, each further from {1, 0} than the last.
func numbers(t *testing.T, count int, padding string) *omma.Collection {
	c := client.Collection(strings.ToLower(t.Name()))
	must(c.Create(ctx, &ommav1.CreateCollectionRequest{VectorSpace: &ommav1.VectorSpace{Id: "plane", Dimension: 2}}))
	t.Cleanup(func() { is(t, c.Drop(ctx), nil) })
	var images []omma.NewImage
	for n := range count {
		attributes := omma.Attributes{"n": n, "padding": padding}
		images = append(images, omma.NewImage{ID: fmt.Sprint(n), Embedding: []float32{50, float32(n)}, Attributes: attributes})
	}
	for _, err := range c.Upload(ctx, slices.Values(images)) {
		is(t, err, nil)
	}
	return c
}

func TestAttributesKeepTheirValues(t *testing.T) {
	type color string
	c, day := numbers(t, 1, ""), time.Date(2024, 2, 29, 1, 2, 3, 4000, time.UTC)
	must(c.Update(ctx, omma.Update{ID: "0", Remove: []string{"n", "padding"}, Set: omma.Attributes{
		"a": color("red"), "b": uint8(7), "c": json.Number("9007199254740993"), "d": 2.0, "e": false, "f": day, "g": []any{"x"},
	}}))
	equal(t, must(c.Get(ctx, "0")).Attributes, omma.Attributes{
		"a": "red", "b": int64(7), "c": int64(9007199254740993), "d": 2.0, "e": false, "f": day, "g": []string{"x"},
	})
	for _, bad := range []any{nil, uint64(math.MaxUint64), []int{1}, []any{json.Number("1")}, json.Number("1e999"), struct{}{}} {
		_, err := c.Update(ctx, omma.Update{ID: "0", Set: omma.Attributes{"a": bad}})
		is(t, err, omma.ErrInvalidArgument)
	}
}

func TestFiltersSelectImages(t *testing.T) {
	c := numbers(t, 5, "Levi's")
	for want, filter := range map[string]omma.Filter{
		"01234": {},
		"":      omma.Or(omma.IDs(), omma.In[int]("n")),
		"13":    omma.Where("n in $odd and padding = $brand", omma.Params{"odd": []int{1, 3}, "brand": "Levi's"}),
		"024":   omma.Or(omma.Equals("n", 0), omma.In("n", 2, 4)),
		"234":   omma.And(omma.Filter{}, omma.Not(omma.IDs("0", "1"))),
	} {
		got := ""
		for image, err := range c.List(ctx, omma.ListOptions{Filter: filter, PageSize: 2}) {
			got += must(image, err).ID
		}
		equal(t, got, want)
	}
}

func TestJobsOnlyTouchWhatASoundFilterSelects(t *testing.T) {
	c, some := numbers(t, 5, ""), omma.Where("n < 2", nil)
	faulty := omma.Where("n = $n", omma.Params{"n": nil})
	for _, filter := range []omma.Filter{{}, faulty, omma.And(), omma.And(some, faulty), omma.Or(some, omma.Filter{})} {
		_, err := c.DeleteMatching(ctx, filter)
		is(t, err, omma.ErrInvalidArgument)
	}
	equal(t, must(c.UpdateMatching(ctx, some, omma.Attributes{"sold": true})).DoneCount, 2)
	equal(t, must(c.DeleteMatching(ctx, omma.Equals("sold", true))).DoneCount, 2)
	equal(t, must(c.Delete(ctx, "1", "2")), 1)
	equal(t, must(c.Info(ctx)).GetImageCount(), 2)
}

func TestEachUpdateHasItsOwnResult(t *testing.T) {
	c, set := numbers(t, 2, ""), omma.Attributes{"n": 9}
	results, err := c.Update(ctx, omma.Update{ID: "0", Set: set}, omma.Update{ID: "absent", Set: set},
		omma.Update{ID: "1", Set: set, Condition: omma.Equals("n", 5)})
	equal(t, results[0].Effect, omma.Replaced)
	is(t, results[1].Err, omma.ErrImageNotFound)
	is(t, err, omma.ErrConditionNotMet)
}

func TestAPageMayBeLargerThanAnAnswer(t *testing.T) {
	c := numbers(t, 90, strings.Repeat("x", 60_000))
	query := omma.Query{Embedding: []float32{1, 0}, K: 80}
	page := must(c.Search(ctx, query))
	equal(t, len(page.Hits), 80)
	query.PageToken, query.K, query.AttributeNames = page.NextPageToken, 3, []string{"n"}
	next := int64(80)
	for hit, err := range c.Hits(ctx, query) {
		equal(t, must(hit, err).Attributes, omma.Attributes{"n": next})
		next++
	}
	equal(t, next, 90)
}

func TestAnEmbeddingFindsItsPictureButDoesNotReplaceIt(t *testing.T) {
	shop := newShop("embeddings")
	embedding := must(shop.Embed(ctx, omma.EmbedInput{Picture: photo("cup")}))
	cup := must(shop.Get(ctx, "cup", omma.IncludeThumbnail, omma.IncludeEmbeddings))
	equal(t, len(cup.Embeddings[embedding.Field]), len(embedding.Values))
	hit := must(shop.Search(ctx, omma.Query{Embedding: embedding.Values, IncludeThumbnail: true})).Hits[0]
	equal(t, len(hit.Thumbnail) > 0 && slices.Equal(hit.Thumbnail, cup.Thumbnail), true)

	_, err := shop.Put(ctx, omma.NewImage{ID: "cup", Embedding: embedding.Values})
	is(t, err, omma.ErrImageHasContent)
	_, err = shop.Embed(ctx, omma.EmbedInput{Picture: []byte("no picture")})
	is(t, err, omma.ErrInvalidImage)
	_, err = shop.Search(ctx, omma.Query{Text: "a cup", ImageID: "cup"})
	is(t, err, omma.ErrInvalidArgument)
}

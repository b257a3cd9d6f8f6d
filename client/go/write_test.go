package omma_test

import (
	"testing"

	"omma"
)

func TestOlderWritesAreStale(t *testing.T) {
	c := newNumberedCollection(t, 0, "")
	image := omma.NewImage{ID: "a", Embedding: []float32{1, 0}, ExternalVersion: omma.Version(0)}
	results := must(c.UpsertMany(ctx, image, image))
	assertEqual(t, []omma.Effect{results[0].Effect, results[1].Effect}, []omma.Effect{omma.Created, omma.Stale})

	must(c.Update(ctx, omma.Update{ID: "a", Set: omma.Attributes{"n": 1}, ExternalVersion: omma.Version(2)}))
	assertEqual(t, must(c.Get(ctx, "a")).ExternalVersion, omma.Version(2))

	assertEqual(t, must(c.DeleteVersioned(ctx, map[string]uint64{"a": 1})), omma.DeleteResult{Stale: 1})
	assertEqual(t, must(c.DeleteVersioned(ctx, map[string]uint64{"a": 3})), omma.DeleteResult{Deleted: 1})
	assertEqual(t, must(c.Upsert(ctx, image)).Effect, omma.Stale)
}

func TestAnImageWithItsEmbedding(t *testing.T) {
	c := client.Collection("precomputed")
	field := must(c.Create(ctx, nil)).EmbeddingField
	t.Cleanup(func() { assertErrorIs(t, c.Drop(ctx), nil) })
	must(c.Upsert(ctx, omma.NewImage{ID: "computed", Content: photo("cat")}))
	embedding := must(c.Get(ctx, "computed", omma.IncludeEmbeddings)).Embeddings[field]

	must(c.Upsert(ctx, omma.NewImage{ID: "a", Content: photo("cat"), Embedding: embedding}))
	assertEqual(t, len(must(c.Get(ctx, "a", omma.IncludeThumbnail)).Thumbnail) > 0, true)

	for i := range embedding {
		embedding[i] *= -1
	}
	_, err := c.Upsert(ctx, omma.NewImage{ID: "b", Content: photo("cat"), Embedding: embedding})
	assertErrorIs(t, err, omma.ErrVectorSpaceMismatch)
}

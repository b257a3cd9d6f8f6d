package omma

import (
	"context"
	"maps"
	"slices"

	"omma/ommav1"
)

// Version returns a value for [NewImage.ExternalVersion] or [Update.ExternalVersion].
func Version(version uint64) *uint64 {
	return &version
}

// A DeleteResult is the outcome of [Collection.DeleteVersioned].
type DeleteResult struct {
	// Deleted is the number of images that existed and were deleted.
	Deleted int
	// Stale is the number of deletions that were ignored, because the ID has the same or a greater external version.
	Stale int
}

// DeleteVersioned deletes up to 1000 images, unless they have the same or a greater external version. versions maps
// each image ID to the external version of its deletion.
//
// Each version is remembered for the collection's tombstone retention, even if the image does not exist. An older upsert
// that arrives in that time is [Stale].
func (c *Collection) DeleteVersioned(ctx context.Context, versions map[string]uint64) (DeleteResult, error) {
	if len(versions) == 0 {
		return DeleteResult{}, nil
	}
	response, err := c.images.DeleteImages(ctx, &ommav1.DeleteImagesRequest{
		Collection:       c.name,
		Ids:              slices.Sorted(maps.Keys(versions)),
		ExternalVersions: versions,
	})
	return DeleteResult{Deleted: int(response.GetDeletedCount()), Stale: int(response.GetStaleCount())}, err
}

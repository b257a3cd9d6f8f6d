package omma

import (
	"context"

	"omma/ommav1"
)

// DropPermanently deletes the collection, and purges its data at once.
func (c *Collection) DropPermanently(ctx context.Context) error {
	_, err := c.collections.DeleteCollection(ctx, &ommav1.DeleteCollectionRequest{Collection: c.name, Purge: true})
	return err
}

// DeletedCollections returns the collections that can be undeleted, ordered by UID.
func (c *Client) DeletedCollections(ctx context.Context) ([]*ommav1.DeletedCollection, error) {
	collections := ommav1.NewCollectionServiceClient(c.conn)
	response, err := collections.ListDeletedCollections(ctx, &ommav1.ListDeletedCollectionsRequest{})
	return response.GetCollections(), err
}

// UndeleteOptions are the optional arguments of [Collection.Undelete].
type UndeleteOptions struct {
	// UID selects one of several deleted collections with the same name.
	UID uint64
	// NewName is the name of the recovered collection. The default is its old name.
	NewName string
}

// Undelete recovers the deleted collection with this name. It fails with [ErrDeletedCollectionNotFound] if that has been
// purged, and with [ErrCollectionExists] if the name is taken.
func (c *Collection) Undelete(ctx context.Context, options UndeleteOptions) (*ommav1.Collection, error) {
	request := &ommav1.UndeleteCollectionRequest{Collection: c.name, Uid: options.UID, NewName: options.NewName}
	response, err := c.collections.UndeleteCollection(ctx, request)
	return response.GetCollection(), err
}

// Purge permanently removes the data of the deleted collection with this name. If several deleted collections have
// this name, uid selects one. Otherwise, uid may be 0.
func (c *Collection) Purge(ctx context.Context, uid uint64) error {
	_, err := c.collections.PurgeCollection(ctx, &ommav1.PurgeCollectionRequest{Collection: c.name, Uid: uid})
	return err
}

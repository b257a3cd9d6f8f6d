package omma

import (
	"context"
	"iter"

	"google.golang.org/protobuf/proto"

	"omma/ommav1"
)

// A Collection is a named set of images. Its methods fail with [ErrCollectionNotFound] if it does not exist.
type Collection struct {
	name          string
	consistency   ommav1.Consistency
	client        *Client
	collections   ommav1.CollectionServiceClient
	images        ommav1.ImageServiceClient
	searches      ommav1.SearchServiceClient
	subscriptions ommav1.SubscriptionServiceClient
}

// Collection returns the collection with this name or alias. It sends no request.
func (c *Client) Collection(name string) *Collection {
	return &Collection{
		name:          name,
		client:        c,
		collections:   ommav1.NewCollectionServiceClient(c.conn),
		images:        ommav1.NewImageServiceClient(c.conn),
		searches:      ommav1.NewSearchServiceClient(c.conn),
		subscriptions: ommav1.NewSubscriptionServiceClient(c.conn),
	}
}

// Collections iterates over the collections that the API key may access, ordered by name. It ends after an error.
func (c *Client) Collections(ctx context.Context) iter.Seq2[*ommav1.Collection, error] {
	collections := ommav1.NewCollectionServiceClient(c.conn)
	return paginate("", func(token string) ([]*ommav1.Collection, string, error) {
		response, err := collections.ListCollections(ctx, &ommav1.ListCollectionsRequest{PageToken: token})
		return response.GetCollections(), response.GetNextPageToken(), err
	})
}

// WithStaleReads returns a copy of c that reads from any replica, and so may miss recent writes. Such reads are faster,
// and work even while a shard group has no leader.
func (c *Collection) WithStaleReads() *Collection {
	stale := *c
	stale.consistency = ommav1.Consistency_CONSISTENCY_ANY
	return &stale
}

// Create creates the collection, or fails with [ErrCollectionExists]. The collection name in settings is ignored. If
// settings is nil, the collection uses the cluster's default model.
func (c *Collection) Create(ctx context.Context, settings *ommav1.CreateCollectionRequest) (*ommav1.Collection, error) {
	request := &ommav1.CreateCollectionRequest{}
	proto.Merge(request, settings)
	request.Collection = c.name
	response, err := c.collections.CreateCollection(ctx, request)
	return response.GetCollection(), err
}

// UpdateSettings changes the settings that are present in changes, such as Synonyms, and returns the updated
// collection. The collection name in changes is ignored. It cannot be used through an alias.
func (c *Collection) UpdateSettings(ctx context.Context, changes *ommav1.UpdateCollectionRequest) (*ommav1.Collection, error) {
	request := &ommav1.UpdateCollectionRequest{}
	proto.Merge(request, changes)
	request.Collection = c.name
	response, err := c.collections.UpdateCollection(ctx, request)
	return response.GetCollection(), err
}

// Info returns the collection's settings, fields and size.
func (c *Collection) Info(ctx context.Context) (*ommav1.Collection, error) {
	response, err := c.collections.GetCollection(ctx, &ommav1.GetCollectionRequest{Collection: c.name})
	return response.GetCollection(), err
}

// Drop deletes the collection. [Collection.Undelete] can recover it until the cluster's retention period ends, by
// default after 7 days.
func (c *Collection) Drop(ctx context.Context) error {
	_, err := c.collections.DeleteCollection(ctx, &ommav1.DeleteCollectionRequest{Collection: c.name})
	return err
}

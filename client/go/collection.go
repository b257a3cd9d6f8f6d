package omma

import (
	"context"

	"google.golang.org/protobuf/proto"

	"omma/ommav1"
)

// A Collection is a named set of images. Its methods fail with [ErrCollectionNotFound] if it does not exist.
type Collection struct {
	name          string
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

// Create creates the collection, or fails with [ErrCollectionExists]. The collection name in settings is ignored. If
// settings is nil, the collection uses the cluster's default model.
func (c *Collection) Create(ctx context.Context, settings *ommav1.CreateCollectionRequest) (*ommav1.Collection, error) {
	request := &ommav1.CreateCollectionRequest{}
	proto.Merge(request, settings)
	request.Collection = c.name
	response, err := c.collections.CreateCollection(ctx, request)
	return response.GetCollection(), err
}

// Info returns the collection's settings, fields and size.
func (c *Collection) Info(ctx context.Context) (*ommav1.Collection, error) {
	response, err := c.collections.GetCollection(ctx, &ommav1.GetCollectionRequest{Collection: c.name})
	return response.GetCollection(), err
}

// Drop deletes the collection and all its images.
func (c *Collection) Drop(ctx context.Context) error {
	_, err := c.collections.DeleteCollection(ctx, &ommav1.DeleteCollectionRequest{Collection: c.name})
	return err
}

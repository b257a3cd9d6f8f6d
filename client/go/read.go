package omma

import (
	"context"
	"iter"
	"slices"
	"time"

	"omma/ommav1"
)

// An Image is a stored image. Omma does not keep the original file.
type Image struct {
	ID         string
	Attributes Attributes
	// FileAttributes are the file metadata, such as "taken", "camera" and "width".
	FileAttributes Attributes
	// Fields holds the values that the server has computed, such as the dominant colors under the key "omma.colors".
	Fields Attributes
	// Lines has the text that OCR found in the image, in reading order.
	Lines []*ommav1.TextLine
	// Objects has the objects that the collection's detector has found, the most confident first.
	Objects []*DetectedObject
	// ContentDigest is the BLAKE3-256 digest of the image file, or empty if the image was stored as an embedding.
	ContentDigest []byte
	// ETag changes whenever the content or the attributes change.
	ETag string
	// ExternalVersion is the version of the latest write that had one, or nil: see [NewImage.ExternalVersion].
	ExternalVersion *uint64
	// CreateTime is when an image with this ID was first stored.
	CreateTime time.Time
	// Thumbnail is a small JPEG. It requires [IncludeThumbnail].
	Thumbnail []byte
	// Embeddings maps field names to embeddings. It requires [IncludeEmbeddings].
	Embeddings map[string][]float32
}

// An Include names a large part of an [Image], which is only returned on request.
type Include int

// The optional parts of an image.
const (
	IncludeThumbnail Include = iota + 1
	IncludeEmbeddings
)

func decodeImage(image *ommav1.Image) Image {
	if image == nil {
		return Image{}
	}

	embeddings := map[string][]float32{}
	for field, embedding := range image.GetEmbeddings() {
		embeddings[field] = embedding.GetValues()
	}
	return Image{
		ID:              image.GetId(),
		Attributes:      DecodeAttributes(image.GetAttributes()),
		FileAttributes:  DecodeAttributes(image.GetFileAttributes()),
		Fields:          DecodeAttributes(image.GetFields()),
		Lines:           image.GetLines(),
		Objects:         image.GetObjects(),
		ContentDigest:   image.GetContentDigest(),
		ETag:            image.GetEtag(),
		ExternalVersion: image.ExternalVersion,
		CreateTime:      image.GetCreateTime().AsTime(),
		Thumbnail:       image.GetThumbnail(),
		Embeddings:      embeddings,
	}
}

// Get returns an image, or fails with [ErrImageNotFound].
func (c *Collection) Get(ctx context.Context, id string, include ...Include) (Image, error) {
	response, err := c.images.GetImage(ctx, &ommav1.GetImageRequest{
		Collection:        c.name,
		Consistency:       c.consistency,
		Id:                id,
		IncludeThumbnail:  slices.Contains(include, IncludeThumbnail),
		IncludeEmbeddings: slices.Contains(include, IncludeEmbeddings),
	})
	if err != nil {
		return Image{}, err
	}
	return decodeImage(response.Image), nil
}

// GetMany returns up to 1000 images in the order of ids, and omits those that do not exist.
func (c *Collection) GetMany(ctx context.Context, ids []string, include ...Include) ([]Image, error) {
	images := []Image{}
	for len(ids) > 0 {
		response, err := c.images.BatchGetImages(ctx, &ommav1.BatchGetImagesRequest{
			Collection:        c.name,
			Consistency:       c.consistency,
			Ids:               ids,
			IncludeThumbnail:  slices.Contains(include, IncludeThumbnail),
			IncludeEmbeddings: slices.Contains(include, IncludeEmbeddings),
		})
		if err != nil {
			return nil, err
		}
		images = append(images, mapSlice(response.Images, decodeImage)...)
		ids = response.RemainingIds
	}
	return images, nil
}

// ListOptions choose the images of [Collection.List]. The zero value means all, ordered by ID.
type ListOptions struct {
	Filter   Filter
	IDPrefix string
	// Order sorts by a number, a timestamp or a string. Images without the attribute are omitted.
	Order   *ommav1.ImageOrder
	Include []Include
	// PageSize is the number of images that one request fetches: up to 1000; 0 means 100.
	PageSize int32
}

// An ImagePage is one page of a list.
type ImagePage struct {
	Images []Image
	// NextPageToken is empty after the last page.
	NextPageToken string
	// Warnings also apply to [Collection.Count] with the same filter.
	Warnings
}

// ListPage returns the page of images that begins at pageToken, which is empty for the first page.
func (c *Collection) ListPage(ctx context.Context, options ListOptions, pageToken string) (ImagePage, error) {
	if options.Filter.err != nil {
		return ImagePage{}, options.Filter.err
	}
	response, err := c.images.ListImages(ctx, &ommav1.ListImagesRequest{
		Collection:        c.name,
		Consistency:       c.consistency,
		Filter:            options.Filter.encoded,
		IdPrefix:          options.IDPrefix,
		Order:             options.Order,
		PageSize:          options.PageSize,
		PageToken:         pageToken,
		IncludeThumbnail:  slices.Contains(options.Include, IncludeThumbnail),
		IncludeEmbeddings: slices.Contains(options.Include, IncludeEmbeddings),
	})
	if err != nil {
		return ImagePage{}, err
	}
	return ImagePage{
		Images:        mapSlice(response.Images, decodeImage),
		NextPageToken: response.NextPageToken,
		Warnings:      decodeWarnings(response),
	}, nil
}

// List iterates over images, and fetches them page by page. It ends after an error.
func (c *Collection) List(ctx context.Context, options ListOptions) iter.Seq2[Image, error] {
	return paginate("", func(token string) ([]Image, string, error) {
		page, err := c.ListPage(ctx, options, token)
		return page.Images, page.NextPageToken, err
	})
}

// Count returns the number of images that match the filter.
func (c *Collection) Count(ctx context.Context, filter Filter) (int64, error) {
	if filter.err != nil {
		return 0, filter.err
	}
	request := &ommav1.CountImagesRequest{Collection: c.name, Consistency: c.consistency, Filter: filter.encoded}
	response, err := c.images.CountImages(ctx, request)
	return int64(response.GetImageCount()), err
}

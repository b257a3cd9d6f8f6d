// Scenarios is the Go client's driver for integration-tests/tests/cluster/clients. It turns each line of JSON into one
// call, and prints the outcome as a line of JSON.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"time"

	"omma"
	"omma/ommav1"
)

type image struct {
	ID         string
	Attributes omma.Attributes
	Embedding  []float32
	Path       string `json:"file"`
}

type command struct {
	image
	Op, Collection, Filter, Subscription, Cursor string
	Image                                        image
	Images                                       []image
	Set, Parameters                              omma.Attributes
	IDs, Remove                                  []string
	K, Pages, Count, Dimension                   int
	IfAbsent                                     bool   `json:"if_absent"`
	IfMatch                                      string `json:"if_match"`
	PageSize                                     int32  `json:"page_size"`
}

type response = map[string]any

func main() {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(readFile(os.Getenv("OMMA_CA")))
	client, err := omma.NewClient("https://"+os.Getenv("OMMA_ADDRESS"), omma.WithTLS(&tls.Config{RootCAs: roots}),
		omma.WithAPIKey(os.Getenv("OMMA_API_KEY")), omma.WithTimeout(2*time.Minute))
	exitOnError(err)
	defer client.Close()
	in := json.NewDecoder(os.Stdin)
	out := json.NewEncoder(os.Stdout)
	in.UseNumber()
	for in.More() {
		var c command
		exitOnError(in.Decode(&c))
		outcome, err := c.run(context.Background(), client.Collection(c.Collection))
		if failure, ok := errors.AsType[*omma.Error](err); ok {
			outcome = response{"error": failure.Reason, "message": failure.Error()}
		} else {
			exitOnError(err)
		}
		exitOnError(out.Encode(outcome))
	}
}

func (c command) run(ctx context.Context, collection *omma.Collection) (response, error) {
	switch c.Op {
	case "create":
		settings := &ommav1.CreateCollectionRequest{}
		if c.Dimension > 0 {
			settings.VectorSpace = &ommav1.VectorSpace{Id: "scenarios", Dimension: uint32(c.Dimension)}
		}
		_, err := collection.Create(ctx, settings)
		return response{}, err
	case "upsert":
		result, err := collection.Upsert(ctx, c.newImage(c.Image))
		return response{"effect": result.Effect}, err
	case "get":
		image, err := collection.Get(ctx, c.ID)
		return response{"attributes": image.Attributes, "etag": image.ETag}, err
	case "update":
		_, err := collection.Update(ctx, omma.Update{ID: c.ID, Set: c.Set, Remove: c.Remove, IfMatch: c.IfMatch})
		return response{}, err
	case "delete":
		count, err := collection.Delete(ctx, c.IDs...)
		return response{"deleted_count": count}, err
	case "upload":
		var images []omma.NewImage
		for _, image := range c.Images {
			images = append(images, c.newImage(image))
		}
		effects := response{}
		ids, err := collectIDs(collection.Upload(ctx, slices.Values(images)), noLimit, func(result omma.Result) string {
			effects[result.ID] = result.Effect
			return result.ID
		})
		return response{"effects": effects, "count": len(ids)}, err
	case "search":
		query := omma.Query{Image: readFile(c.Path), Embedding: c.Embedding, K: c.K, Filter: omma.Where(c.Filter, c.Parameters)}
		ids, err := collectIDs(collection.Hits(ctx, query), c.Pages*c.K, func(hit omma.Hit) string { return hit.ID })
		return response{"ids": ids}, err
	case "list":
		images := collection.List(ctx, omma.ListOptions{PageSize: c.PageSize})
		ids, err := collectIDs(images, noLimit, func(image omma.Image) string { return image.ID })
		return response{"ids": ids}, err
	case "events":
		ids, err := collectIDs(collection.Events(ctx, c.Subscription, c.Cursor), c.Count, func(event omma.Event) string {
			c.Cursor = event.Cursor
			return event.ImageID
		})
		return response{"ids": ids, "cursor": c.Cursor}, err
	}
	return nil, fmt.Errorf("unknown op %q", c.Op)
}

// noLimit makes collectIDs read all items.
const noLimit = -1

// collectIDs returns the IDs of the first count items.
func collectIDs[T any](items func(func(T, error) bool), count int, id func(T) string) ([]string, error) {
	ids := []string{}
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		ids = append(ids, id(item))
		if len(ids) == count {
			break
		}
	}
	return ids, nil
}

func (c command) newImage(i image) omma.NewImage {
	return omma.NewImage{ID: i.ID, Attributes: i.Attributes, Embedding: i.Embedding, Content: readFile(i.Path), IfAbsent: c.IfAbsent}
}

func readFile(path string) []byte {
	if path == "" {
		return nil
	}
	content, err := os.ReadFile(path)
	exitOnError(err)
	return content
}

func exitOnError(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

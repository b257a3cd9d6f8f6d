// Driver times requests through the Go client. Its argument is the server's URL, and drivers.py describes its protocol.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"sync"
	"syscall"
	"time"

	"omma"
)

type call struct {
	Kind, File, Text string
	IDs              []string
	Embeddings       [][]float32
	Limit            int
}

type round struct {
	Collection, Attribute, Filter string
	Clients                       int
	Calls                         []call
}

type timing struct {
	Latencies  []float64 `json:"latencies"`
	Seconds    float64   `json:"seconds"`
	CPUSeconds float64   `json:"cpu_seconds"`
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// send makes one request, and returns the number of images that it has written or found.
func send(images *omma.Collection, r round, c call) int {
	ctx := context.Background()
	switch c.Kind {
	case "upsert_file":
		must(images.Upsert(ctx, omma.NewImage{ID: c.IDs[0], Content: must(os.ReadFile(c.File))}))
		return 1
	case "upsert_embeddings":
		batch := make([]omma.NewImage, len(c.IDs))
		for i, id := range c.IDs {
			batch[i] = omma.NewImage{ID: id, Embedding: c.Embeddings[i]}
		}
		return len(must(images.UpsertMany(ctx, batch...)))
	case "search_text":
		return len(must(images.Search(ctx, omma.Query{Text: c.Text, K: c.Limit})).Hits)
	case "search_file":
		return len(must(images.Search(ctx, omma.Query{Image: must(os.ReadFile(c.File)), K: c.Limit})).Hits)
	case "search_embedding":
		return len(must(images.Search(ctx, omma.Query{Embedding: c.Embeddings[0], K: c.Limit})).Hits)
	case "get":
		must(images.Get(ctx, c.IDs[0]))
		return 1
	case "list":
		return len(must(images.ListPage(ctx, omma.ListOptions{PageSize: int32(c.Limit)}, "")).Images)
	case "count":
		return int(must(images.Count(ctx, omma.Where(r.Filter, nil))))
	case "update":
		return len(must(images.Update(ctx, omma.Update{ID: c.IDs[0], Set: omma.Attributes{r.Attribute: 1}})))
	case "delete":
		return must(images.Delete(ctx, c.IDs...))
	}
	panic(fmt.Sprintf("unknown kind %q", c.Kind))
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func run(client *omma.Client, r round) timing {
	images := client.Collection(r.Collection)
	latencies := make([]float64, len(r.Calls))
	pending := make(chan int, len(r.Calls))
	for i := range r.Calls {
		pending <- i
	}
	close(pending)

	cpuBefore := cpuTime()
	start := time.Now()
	var clients sync.WaitGroup
	for range r.Clients {
		clients.Go(func() {
			for i := range pending {
				sent := time.Now()
				if send(images, r, r.Calls[i]) == 0 {
					log.Fatalf("%s had no effect, or found nothing", r.Calls[i].Kind)
				}
				latencies[i] = time.Since(sent).Seconds()
			}
		})
	}
	clients.Wait()
	return timing{latencies, time.Since(start).Seconds(), (cpuTime() - cpuBefore).Seconds()}
}

func main() {
	client := must(omma.NewClient(os.Args[1]))
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var r round
		if err := input.Decode(&r); err != nil {
			log.Fatal(err)
		}
		fmt.Println(string(must(json.Marshal(run(client, r)))))
	}
}

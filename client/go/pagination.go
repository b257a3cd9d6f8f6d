package omma

import (
	"cmp"
	"iter"
	"math"

	"omma/ommav1"
)

const defaultHitsPerPage = 10

type responseWithHits interface {
	GetHits() []*ommav1.Hit
	GetNextPageToken() string
	GetTruncated() bool
}

// fetchFullPage requests k hits, and then the rest of them for as long as the size limit truncates the responses.
// Unless it fails, it returns at least one response.
func fetchFullPage[R responseWithHits](k int, token string, fetch func(k uint32, token string) (R, error)) ([]R, error) {
	if k < 0 || k > math.MaxInt32 {
		return nil, invalidArgument("K is %d, but must be from 0 to 1000", k)
	}

	var responses []R
	remaining := cmp.Or(k, defaultHitsPerPage)
	for {
		response, err := fetch(uint32(remaining), token)
		if err != nil {
			return nil, err
		}
		responses = append(responses, response)

		count := len(response.GetHits())
		if !response.GetTruncated() || count == 0 || count >= remaining {
			return responses, nil
		}
		remaining -= count
		token = response.GetNextPageToken()
	}
}

// joinHits returns the hits of consecutive responses, and the token that continues after the last one.
func joinHits[R responseWithHits](responses []R) (hits []Hit, nextPageToken string) {
	hits = []Hit{}
	for _, response := range responses {
		hits = append(hits, mapSlice(response.GetHits(), decodeHit)...)
		nextPageToken = response.GetNextPageToken()
	}
	return hits, nextPageToken
}

func paginate[T any](firstToken string, fetch func(token string) (page []T, next string, err error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for token := firstToken; ; {
			page, next, err := fetch(token)
			if err != nil {
				var zero T
				yield(zero, err)
				return
			}
			for _, item := range page {
				if !yield(item, nil) {
					return
				}
			}
			token = next
			if token == "" {
				return
			}
		}
	}
}

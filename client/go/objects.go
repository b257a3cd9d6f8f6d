package omma

import "omma/ommav1"

// A DetectedObject is an object in an image. Its Score is the detector's confidence, from 0 to 1.
type DetectedObject = ommav1.DetectedObject

// An ObjectQuery selects the objects to detect in a query image. The zero value uses the labels of the collection's
// detector.
type ObjectQuery = ommav1.ObjectQuery

// ObjectHits has an object in a query image, and the images that are similar to it.
type ObjectHits struct {
	Label string
	// Score is the detector's confidence, from 0 to 1.
	Score float32
	Box   *Box
	Hits  []Hit
	// Truncated reports that some hits did not fit into the response. Search with [Query.Box] to get them.
	Truncated bool
}

func decodeObjectHits(o *ommav1.ObjectHits) ObjectHits {
	return ObjectHits{Label: o.Label, Score: o.Score, Box: o.Box, Hits: mapSlice(o.Hits, decodeHit), Truncated: o.Truncated}
}

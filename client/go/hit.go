package omma

import "omma/ommav1"

// A Hit is an image that a search has found.
//
// Its Attributes are the key-value pairs that you stored, its FileAttributes are the file's metadata, and its Fields
// are values that the server has computed.
type Hit struct {
	ID string
	// Score is the cosine similarity to the query, plus keyword matches and boosts. Typical values depend on the model.
	Score float32
	// Scores maps each searched field to its cosine similarity. It is empty if only one field was searched.
	Scores map[string]float32
	// Relevance is from 0 to 1, and at least 0.5 for images that really match. Boosts do not change it. It is nil if
	// the model is not calibrated.
	Relevance *float32
	// Attributes, FileAttributes and Fields are as in an [Image].
	Attributes, FileAttributes, Fields Attributes
	// Objects is as in an [Image].
	Objects []*DetectedObject
	// Matches lists the keyword matches, for example for highlighting.
	Matches []Match
	// Box is the best-matching region of the image, or nil for the whole image.
	Box *Box
	// Verified reports whether geometric verification located the query image at Box.
	Verified bool
	// Moment requires [Query.Moments], and is nil unless the hit is a video frame.
	Moment *Moment
	// SeedID is the liked image that a recommendation is based on.
	SeedID string
	// Thumbnail is a small JPEG. It requires [Query.IncludeThumbnail].
	Thumbnail []byte
	// Explanation requires [Query.Explain].
	Explanation *Explanation
}

// An Explanation has the parts of a hit's score: Semantic, Keywords and Boosts add up to [Hit.Score]. Terms has the
// BM25 score of each matching query term.
type Explanation = ommav1.Explanation

// A Moment is the part of a video from StartSecond to EndSecond that matches a query. Its hit is its best frame.
type Moment = ommav1.Moment

// A Match describes the keyword matches in one attribute or field.
type Match struct {
	// Attribute is "id" for the image's ID.
	Attribute string
	// Words has up to 8 matching words, in their original spelling.
	Words []string
	// Kind is the weakest kind of match among the words.
	Kind MatchKind
}

// A MatchKind describes how a word matches a query word.
type MatchKind string

// The kinds of keyword matches, from strongest to weakest. A variant has the same stem as the query word, is a synonym,
// or is written with other separators.
const (
	MatchExact   MatchKind = "exact"
	MatchVariant MatchKind = "variant"
	MatchPrefix  MatchKind = "prefix"
	MatchTypo    MatchKind = "typo"
)

func decodeHit(h *ommav1.Hit) Hit {
	return Hit{
		ID:             h.Id,
		Score:          h.Score,
		Scores:         h.Scores,
		Relevance:      h.Relevance,
		Attributes:     DecodeAttributes(h.Attributes),
		FileAttributes: DecodeAttributes(h.FileAttributes),
		Fields:         DecodeAttributes(h.Fields),
		Matches:        mapSlice(h.Matches, decodeMatch),
		Objects:        h.Objects,
		Box:            h.Box,
		Verified:       h.Verified,
		Moment:         h.Moment,
		SeedID:         h.SeedId,
		Thumbnail:      h.Thumbnail,
		Explanation:    h.Explanation,
	}
}

func decodeMatch(m *ommav1.TextMatch) Match {
	return Match{Attribute: m.Attribute, Words: m.Words, Kind: MatchKind(enumName(m.Kind, "TEXT_MATCH_KIND_"))}
}

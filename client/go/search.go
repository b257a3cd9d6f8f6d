package omma

import (
	"context"
	"iter"
	"time"

	"omma/ommav1"
)

// A Page is one page of search results.
type Page struct {
	// Hits is ordered from best to worst, or by [Query.OrderBy].
	Hits []Hit
	// NextPageToken fetches the next page when passed as [Query.PageToken]. It is empty if there are no more hits.
	// The last page may have no hits.
	NextPageToken string
	// Total is nil, except on the first page of a query with IncludeTotal, Facets or OrderBy.
	Total *Total
	// Facets has one entry for each of [Query.Facets], in the same order. Only the first page has them.
	Facets []FacetCounts

	// Fields names the fields that were searched.
	Fields []string
	// ParsedQuery is nil unless the query text has a negation, or a date that [Query.ParseDates] turned into a filter.
	ParsedQuery *ommav1.ParsedQuery
	// Objects has the objects in the query image, with their own hits. It requires [Query.Objects], and the first page.
	Objects []ObjectHits
	// UnknownWords are outside the model's vocabulary, and match no hit as keywords.
	UnknownWords []string
	// Failures lists the shard groups whose hits are missing. It is always empty without [Query.AllowPartial].
	Failures []*ommav1.GroupFailure
	// Steps is the work of each step of the search, in the order of execution. It requires [Query.Explain].
	Steps []Step
	Warnings
}

// IDs returns the IDs of the hits.
func (p Page) IDs() []string { return mapSlice(p.Hits, func(hit Hit) string { return hit.ID }) }

// A Step is the work of one step of a search. Steps are for diagnosis, and may change between versions.
type Step struct {
	Name string
	// Duration is the sum over all shard groups, if the step runs in them.
	Duration time.Duration
	Counters map[string]uint64
}

func decodeStep(step *ommav1.SearchStep) Step {
	return Step{Name: step.Name, Duration: step.Duration.AsDuration(), Counters: step.Counters}
}

// Search returns one page of hits. It sends several requests if the page exceeds the response size limit.
func (c *Collection) Search(ctx context.Context, query Query) (Page, error) {
	encoded, err := query.encode()
	if err != nil {
		return Page{}, err
	}
	responses, err := fetchFullPage(query.K, query.PageToken, func(k uint32, token string) (*ommav1.SearchResponse, error) {
		encoded.K = k
		return c.searches.Search(ctx, &ommav1.SearchRequest{
			Collection:        c.name,
			Consistency:       c.consistency,
			Query:             encoded,
			PageToken:         token,
			AllowPartial:      query.AllowPartial,
			IncludeAttributes: query.AttributeNames == nil,
			AttributeNames:    query.AttributeNames,
			IncludeThumbnail:  query.IncludeThumbnail,
		})
	})
	if err != nil {
		return Page{}, err
	}
	return decodePage(responses), nil
}

// decodePage combines the responses that make up one page. There must be at least one.
func decodePage(responses []*ommav1.SearchResponse) Page {
	first := responses[0]
	page := Page{
		Total:        decodeTotal(first.Total),
		Facets:       mapSlice(first.Facets, decodeFacet),
		Fields:       first.Fields,
		Objects:      mapSlice(first.Objects, decodeObjectHits),
		ParsedQuery:  first.ParsedQuery,
		UnknownWords: first.UnknownWords,
		Warnings:     decodeWarnings(first),
	}
	page.Hits, page.NextPageToken = joinHits(responses)
	for _, response := range responses {
		page.Failures = append(page.Failures, response.Coverage.GetFailures()...)
		page.Steps = append(page.Steps, mapSlice(response.Steps, decodeStep)...)
	}
	return page
}

// Hits iterates over all hits, and fetches pages as needed. It ends after an error, such as
// [ErrInvalidArgument] for a page that would begin after 10,000 hits.
func (c *Collection) Hits(ctx context.Context, query Query) iter.Seq2[Hit, error] {
	return paginate(query.PageToken, func(token string) ([]Hit, string, error) {
		next := query
		next.PageToken = token
		page, err := c.Search(ctx, next)
		return page.Hits, page.NextPageToken, err
	})
}

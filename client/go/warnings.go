package omma

// Warnings explain why the result of a read is empty or may be incomplete.
type Warnings struct {
	// UnknownAttributes lists attributes that no image has, and that are probably misspelled. A filter's attributes are
	// only checked if it matches nothing.
	UnknownAttributes []string
	// MistypedAttributes lists the attributes that a filter without matches compares with a value of the wrong type.
	MistypedAttributes []string
	// MissingCounts maps each field that the request depends on to the number of images that lack it, for example
	// because a job has not computed it yet. It omits the fields that all images have.
	MissingCounts map[string]uint64
}

type responseWithWarnings interface {
	GetUnknownAttributes() []string
	GetMistypedAttributes() []string
	GetMissingCounts() map[string]uint64
}

func decodeWarnings(response responseWithWarnings) Warnings {
	return Warnings{
		UnknownAttributes:  response.GetUnknownAttributes(),
		MistypedAttributes: response.GetMistypedAttributes(),
		MissingCounts:      response.GetMissingCounts(),
	}
}

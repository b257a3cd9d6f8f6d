package omma

import (
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"omma/ommav1"
)

// A Boost raises or lowers hits by their attributes. It gives each image a strength from 0 to 1, and changes the
// image's score in proportion to the boost's weight times that strength. The strength is 0 if the image lacks the
// attribute.
//
// An invalid boost, including the zero Boost, causes an error in the search that uses it.
type Boost struct {
	encoded *ommav1.Boost
	err     error
}

// BoostMatching has the strength 1 for the images that match the filter, which must not be the zero Filter.
func BoostMatching(filter Filter) Boost {
	return Boost{encoded: &ommav1.Boost{Filter: filter.encoded}, err: filter.err}
}

// BoostValue grows linearly with a numeric attribute, from the strength 0 at low to 1 at high.
func BoostValue(attribute string, low, high float64) Boost {
	value := &ommav1.ValueBoost{Attribute: attribute, Min: low, Max: high}
	return Boost{encoded: &ommav1.Boost{Value: value}}
}

// BoostLogValue is like [BoostValue], but grows logarithmically, which suits counts such as sales or views.
func BoostLogValue(attribute string, low, high float64) Boost {
	boost := BoostValue(attribute, low, high)
	boost.encoded.Value.Logarithmic = true
	return boost
}

// BoostNearValue has the strength 1 if a numeric attribute equals origin. The strength halves with each halfDistance
// above or below it.
func BoostNearValue(attribute string, origin, halfDistance float64) Boost {
	decay := &ommav1.ValueDecay{Attribute: attribute, Origin: origin, HalfDistance: halfDistance}
	return Boost{encoded: &ommav1.Boost{ValueDecay: decay}}
}

// BoostRecent is like [BoostNearTime], with the time at which the first page is requested as the origin.
func BoostRecent(attribute string, halfLife time.Duration) Boost {
	decay := &ommav1.TimeDecay{Attribute: attribute, HalfLife: durationpb.New(halfLife)}
	return Boost{encoded: &ommav1.Boost{TimeDecay: decay}}
}

// BoostNearTime has the strength 1 if a timestamp attribute equals origin. The strength halves with each halfLife
// before or after it. All pages of a search need the same origin, so use [BoostRecent] instead of passing [time.Now].
func BoostNearTime(attribute string, origin time.Time, halfLife time.Duration) Boost {
	boost := BoostRecent(attribute, halfLife)
	boost.encoded.TimeDecay.Origin = timestamppb.New(origin)
	return boost
}

// WithWeight returns a copy of the boost with a weight from -3 to 3, instead of the default of 0.3. A weight of 1 lifts
// an unrelated image to the rank of a match, and a negative weight lowers images.
func (b Boost) WithWeight(weight float32) Boost {
	weighted := &ommav1.Boost{}
	proto.Merge(weighted, b.encoded)
	weighted.Weight = &weight
	return Boost{encoded: weighted, err: b.err}
}

// Proto returns the boost as a protobuf message, for use with the generated gRPC stubs.
func (b Boost) Proto() (*ommav1.Boost, error) { return b.encoded, b.err }

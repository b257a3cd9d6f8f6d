package omma

import "omma/ommav1"

// A Target is one of several inputs of a query. It has exactly one of Image, Text, ImageID and Embedding: see [Query].
type Target struct {
	Image     []byte
	Text      string
	ImageID   string
	Embedding []float32
	Box       *Box
	// Weight is from -100 to 100; 0 means 1. A negative weight penalizes similar images.
	Weight float32
}

func (t Target) encode() (*ommav1.WeightedTarget, error) {
	if count := countNonzero(len(t.Image), len(t.Text), len(t.ImageID), len(t.Embedding)); count != 1 {
		return nil, invalidArgument("a target needs exactly one of Image, Text, ImageID and Embedding, but has %d", count)
	}

	target := &ommav1.WeightedTarget{Box: t.Box, Weight: nilIfZero(t.Weight)}
	switch {
	case len(t.Image) > 0:
		target.Target = &ommav1.WeightedTarget_Image{Image: t.Image}
	case t.Text != "":
		target.Target = &ommav1.WeightedTarget_Text{Text: t.Text}
	case t.ImageID != "":
		target.Target = &ommav1.WeightedTarget_ImageId{ImageId: t.ImageID}
	default:
		target.Target = &ommav1.WeightedTarget_Embedding{Embedding: &ommav1.Embedding{Values: t.Embedding}}
	}
	return target, nil
}

// encodeTargets sets what an encoded query searches for.
func (q Query) encodeTargets(query *ommav1.Query) (err error) {
	count := countNonzero(len(q.Image), len(q.Text), len(q.ImageID), len(q.Embedding), len(q.Targets))
	switch {
	case count == 0 && q.Keywords == "":
		return invalidArgument("a query needs Image, Text, ImageID, Embedding, Targets or Keywords")
	case count > 1:
		return invalidArgument("a query can only have one of Image, Text, ImageID, Embedding and Targets: combine them in Targets")
	case len(q.Image) > 0:
		query.Target = &ommav1.Query_Image{Image: q.Image}
	case q.Text != "":
		query.Target = &ommav1.Query_Text{Text: q.Text}
	case q.ImageID != "":
		query.Target = &ommav1.Query_ImageId{ImageId: q.ImageID}
	case len(q.Embedding) > 0:
		query.Target = &ommav1.Query_Embedding{Embedding: &ommav1.Embedding{Values: q.Embedding}}
	default:
		query.Targets, err = tryMapSlice(q.Targets, Target.encode)
	}
	return err
}

func countNonzero(lengths ...int) (count int) {
	for _, length := range lengths {
		if length != 0 {
			count++
		}
	}
	return count
}

package omma

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"omma/ommav1"
)

const (
	maxBatchImages = 256
	maxBatchBytes  = 2 << 20
	// The limit for everything except embeddings keeps a batch below the server's limit on protobuf fields.
	maxBatchMetadataBytes = 256 << 10

	// maxLinger is how long a partial batch waits for more images.
	maxLinger = 100 * time.Millisecond
	// A source that yields nothing for sourcePause is assumed to have nothing ready.
	sourcePause = 5 * time.Millisecond
)

// A pendingImage is an image that was read from the source of an upload.
type pendingImage struct {
	id    string
	image *ommav1.NewImage
	bytes int
	err   error // Why it cannot be sent.
}

// newPendingImage copies the image, so that the caller may reuse its buffers. It also detects errors that would
// otherwise abort the whole stream.
func newPendingImage(image NewImage) *pendingImage {
	p := &pendingImage{id: image.ID, image: &ommav1.NewImage{}}
	encoded, err := image.encode()
	if err != nil {
		p.err = err
		return p
	}

	wire, err := proto.Marshal(encoded)
	if err == nil {
		err = proto.Unmarshal(wire, p.image)
	}
	const envelopeBytes = 1 << 10 // Room for the other fields of the request.
	p.bytes = len(wire)
	if err != nil {
		p.err = invalidArgument("%q cannot be sent: %v", p.id, err)
	} else if p.bytes > maxMessageBytes-envelopeBytes {
		tooLarge := toError(invalidArgument("%q has %d bytes, but a message must stay below %d", p.id, p.bytes, maxMessageBytes))
		tooLarge.Reason = ErrMessageTooLarge
		p.err = tooLarge
	}
	return p
}

// isBatchable reports whether the image is cheap enough for the server to share a deadline with others.
func (p *pendingImage) isBatchable() bool {
	return p.image.GetContent() == nil && !p.image.FindDuplicates
}

func (p *pendingImage) metadataBytes() int {
	const float32Bytes = 4
	dimensions := len(p.image.GetEmbedding().GetValues())
	for _, embedding := range p.image.Embeddings {
		dimensions += len(embedding.Values)
	}
	return p.bytes - float32Bytes*dimensions
}

// A batch holds the images of one message.
type batch struct {
	images               []*ommav1.NewImage
	bytes, metadataBytes int
	startedAt            time.Time
}

func (b *batch) hasRoomFor(p *pendingImage) bool {
	return p.isBatchable() && b.bytes+p.bytes <= maxBatchBytes && b.metadataBytes+p.metadataBytes() <= maxBatchMetadataBytes
}

func (b *batch) add(p *pendingImage) {
	if len(b.images) == 0 {
		b.startedAt = time.Now()
	}
	b.images = append(b.images, p.image)
	b.bytes += p.bytes
	b.metadataBytes += p.metadataBytes()
}

// lingerTimer returns a channel that fires when a partial batch should be sent, or nil if it should keep waiting.
//
// As in Nagle's algorithm, images accumulate while others are in flight. A single image never waits for an idle server,
// and a busy server receives full batches.
func (b *batch) lingerTimer(imagesInFlight int) <-chan time.Time {
	remaining := maxLinger - time.Since(b.startedAt)
	switch {
	case len(b.images) == 0 || imagesInFlight >= maxBatchImages:
		return nil
	case imagesInFlight > 0:
		return time.After(remaining)
	case len(b.images) == 1:
		return time.After(0)
	default:
		return time.After(min(remaining, sourcePause))
	}
}

// A pendingBatch is a batch in the window. A retry resends it unchanged, and the server skips the stored images.
type pendingBatch struct {
	batch
	requestID    string
	sequence     uint64
	predecessors map[uint64]bool // The sequence numbers of earlier batches in the window that write the same IDs.
	queuedAt     time.Time
	sendAt       time.Time // When to send the batch. Zero if it has been sent and awaits a response.
	rejections   int
	results      []Result // One for each image. Only those of stored images have an Effect.
}

// record records the results of an attempt. An image that an earlier attempt has stored keeps its result.
func (p *pendingBatch) record(results []*ommav1.WriteResult) {
	padded := make([]*ommav1.WriteResult, len(p.images))
	copy(padded, results)
	for i, image := range p.images {
		if p.results[i].Effect == "" {
			p.results[i] = decodeResult(image.Id, padded[i])
		}
	}
}

// scheduleRetry schedules another attempt and returns the error that calls for it, or nil if the results are final.
func (p *pendingBatch) scheduleRetry() *Error {
	const hasConnected = true // The server has just responded.
	p.rejections++
	for _, result := range p.results {
		if result.Err == nil {
			continue
		}
		err := toError(result.Err)
		if wait, retry := retryDelay(err, p.rejections, time.Since(p.queuedAt), hasConnected); retry {
			p.sendAt = time.Now().Add(wait)
			return err
		}
	}
	return nil
}

// abortedResults returns the results of the stored images, and err for all others.
func (p *pendingBatch) abortedResults(err error) []Result {
	results := slices.Clone(p.results)
	for i, image := range p.images {
		if results[i].Effect == "" {
			results[i] = Result{ID: image.Id, Err: err}
		}
	}
	return results
}

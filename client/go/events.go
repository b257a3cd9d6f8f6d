package omma

import (
	"context"
	"errors"
	"iter"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"omma/ommav1"
)

// The long-polling timeout for events.
const pollTimeout = 15 * time.Second

// ErrEventsMissed means that some events after a cursor have expired, or were lost in a recovery from quorum loss.
var ErrEventsMissed = errors.New("omma: some events after the cursor have expired or were lost")

// A Subscription is a stored query. It has one of Image, Text, ImageID and Embedding, or only a Filter: see [Query].
type Subscription struct {
	// Name is unique within the collection.
	Name      string
	Image     []byte
	Text      string
	ImageID   string
	Embedding []float32
	Box       *Box
	Filter    Filter
	// Field chooses the model. Empty means the field that a search would use.
	Field string
	// Retention is how long events are kept: up to 90 days; 0 means 7 days.
	Retention time.Duration
	// AppearanceGap, unless it is 0, emits one event for each appearance in a video or camera stream, not for each frame.
	// Matching frames belong to one appearance if they are consecutive, or at most this far apart.
	AppearanceGap time.Duration
	// MinScore and MinRelevance are the match thresholds. If both are nil, the minimum relevance is 0.5.
	MinScore, MinRelevance *float32
	// ReportRemovals makes it a change feed, which also emits an event when a matching image is deleted, expires or
	// stops matching. Without a query or a filter, all images then match.
	ReportRemovals bool
	// OncePerFile emits one event for each matching file, even if it is a video or document, and none if it is updated
	// or renamed.
	OncePerFile bool
}

// Subscribe creates a subscription, or fails with [ErrSubscriptionExists]. From then on, each write that creates or
// changes a matching image emits one event.
func (c *Collection) Subscribe(ctx context.Context, s Subscription) error {
	if s.Filter.err != nil {
		return s.Filter.err
	}
	request := &ommav1.CreateSubscriptionRequest{
		Collection:     c.name,
		Subscription:   s.Name,
		Image:          s.Image,
		Text:           s.Text,
		ImageId:        s.ImageID,
		Box:            s.Box,
		Field:          s.Field,
		Filter:         s.Filter.encoded,
		MinScore:       s.MinScore,
		MinRelevance:   s.MinRelevance,
		ReportRemovals: s.ReportRemovals,
		OncePerFile:    s.OncePerFile,
	}
	if s.Retention != 0 {
		request.Retention = durationpb.New(s.Retention)
	}
	if s.AppearanceGap != 0 {
		request.AppearanceGap = durationpb.New(s.AppearanceGap)
	}
	if s.Embedding != nil {
		request.Embedding = &ommav1.Embedding{Values: s.Embedding}
	}
	_, err := c.subscriptions.CreateSubscription(ctx, request)
	return err
}

// Unsubscribe deletes a subscription and its events.
func (c *Collection) Unsubscribe(ctx context.Context, subscription string) error {
	request := &ommav1.DeleteSubscriptionRequest{Collection: c.name, Subscription: subscription}
	_, err := c.subscriptions.DeleteSubscription(ctx, request)
	return err
}

// An EventKind says what has happened to the image of an [Event].
type EventKind = ommav1.EventKind

// Only a subscription with ReportRemovals has events of other kinds than EventMatched.
const (
	EventMatched   = ommav1.EventKind_EVENT_KIND_MATCHED
	EventDeleted   = ommav1.EventKind_EVENT_KIND_DELETED
	EventExpired   = ommav1.EventKind_EVENT_KIND_EXPIRED
	EventUnmatched = ommav1.EventKind_EVENT_KIND_UNMATCHED
)

// An Event reports that an image has matched a subscription, or no longer does.
type Event struct {
	ImageID string
	Kind    EventKind
	// Score, Relevance and Box are as in a [Hit].
	Score     float32
	Relevance *float32
	Box       *Box
	// Time is when the image was written or deleted.
	Time time.Time
	// Attributes and ImageDeleted describe the image at the time when the event is read.
	Attributes   Attributes
	ImageDeleted bool
	// Cursor resumes the stream after this event. Store it once you have handled the event.
	Cursor string
}

// LatestCursor returns a cursor for [Collection.Events] that skips all existing events of a subscription.
func (c *Collection) LatestCursor(ctx context.Context, subscription string) (string, error) {
	request := &ommav1.ListEventsRequest{Collection: c.name, Subscription: subscription, OnlyNew: true}
	response, err := c.subscriptions.ListEvents(ctx, request)
	return response.GetCursor(), err
}

// Events iterates over the events of a subscription after a cursor, and then waits for new ones until the context ends.
// An empty cursor means the oldest event that is kept.
//
// The iteration continues through server outages that are shorter than the client's timeout. It ends after any error
// except [ErrEventsMissed].
func (c *Collection) Events(ctx context.Context, subscription, cursor string) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		request := &ommav1.ListEventsRequest{
			Collection:        c.name,
			Subscription:      subscription,
			Cursor:            cursor,
			Wait:              durationpb.New(pollTimeout),
			IncludeAttributes: true,
		}
		for {
			// Allow for a full long poll both before and after an outage.
			pollCtx, cancel := context.WithTimeout(ctx, c.client.timeout+2*pollTimeout)
			page, err := c.subscriptions.ListEvents(pollCtx, request)
			cancel()
			if err != nil {
				yield(Event{Cursor: request.Cursor}, err)
				return
			}
			if page.Missed && !yield(Event{Cursor: request.Cursor}, ErrEventsMissed) {
				return
			}
			for _, e := range page.Events {
				event := Event{
					ImageID:      e.ImageId,
					Kind:         e.Kind,
					Score:        e.Score,
					Relevance:    e.Relevance,
					Box:          e.Box,
					Time:         e.Time.AsTime(),
					Attributes:   DecodeAttributes(e.Attributes),
					ImageDeleted: e.ImageDeleted,
					Cursor:       e.Cursor,
				}
				if !yield(event, nil) {
					return
				}
			}
			request.Cursor = page.Cursor
		}
	}
}

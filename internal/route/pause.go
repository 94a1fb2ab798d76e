package route

import "time"

// PublisherPause describes a publisher that waits for a subscriber. The zero value means that none
// waits.
type PublisherPause struct {
	Publisher, Subscriber             uint64
	PublisherAuthID, SubscriberAuthID string
	Duration                          time.Duration
}

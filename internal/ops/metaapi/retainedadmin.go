package metaapi

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// clearRetainedBatchSize is how many topics an operator's request clears in one loop iteration.
const clearRetainedBatchSize = 256

// RetainedAdmin implements admin.RetainedEvents. Unlike the rest of the package, its methods run
// outside the cluster loop. They can read a realm's retained events there, because that data is
// immutable.
type RetainedAdmin struct {
	Realms *route.Realms
	// RunOnClusterLoop runs the function start on the cluster loop, waits until that function calls
	// done, and returns the arguments of done.
	RunOnClusterLoop func(start func(s *Service, done func(int, error))) (int, error)
}

func (a RetainedAdmin) findRealm(name string) (*route.Realm, error) {
	if r := a.Realms.Find([]byte(name)); r != nil {
		return r, nil
	}
	return nil, fmt.Errorf("this node does not serve realm %s", wamp.Quoted(name))
}

// List implements admin.RetainedEvents.
func (a RetainedAdmin) List(realm, prefix, after string, limit int) (list admin.RetainedList, err error) {
	r, err := a.findRealm(realm)
	if err != nil {
		return list, err
	}

	page, more := retainedPage(r.Retained(), &route.RetainedQuery{Prefix: prefix, After: after, Limit: limit})
	for _, e := range page {
		list.Events = append(list.Events, toAdminRetainedEvent(r, e))
	}
	if more {
		list.NextPageAfter = page[len(page)-1].Topic
	}
	return list, nil
}

func toAdminRetainedEvent(r *route.Realm, e *topics.RetainedEvent) admin.RetainedEvent {
	published, expires := tables.PublishAndExpiryTimes(r, e)
	x := admin.RetainedEvent{
		Topic:              e.Topic,
		Publication:        e.ID,
		Timestamp:          codec.FormatUnixMillis(published),
		Size:               len(e.Body),
		HasRecipientFilter: e.Filter.Has != 0,
	}
	if expires != 0 {
		x.Expires = codec.FormatUnixMillis(expires)
	}
	return x
}

// Get implements admin.RetainedEvents.
func (a RetainedAdmin) Get(realm, topic string) (found []admin.RetainedEvent, err error) {
	r, err := a.findRealm(realm)
	if err != nil {
		return nil, err
	}

	for e := range r.Retained().Of(topic).LatestFirst {
		if !e.Void {
			x := toAdminRetainedEvent(r, e)
			x.Args, x.Kwargs, err = payloadAsJSON(e.Body)
			if err != nil {
				return nil, fmt.Errorf("the retained event of %s cannot be shown as JSON: %w", wamp.Quoted(topic), err)
			}
			found = append(found, x)
		}

		if e.Filter.Has == 0 { // an event without a receiver filter supersedes all older events of the topic
			break
		}
	}

	if len(found) == 0 {
		return nil, fmt.Errorf("%s has no retained event in realm %s", wamp.Quoted(topic), wamp.Quoted(realm))
	}
	return found, nil
}

func payloadAsJSON(frame string) (args, kwargs json.RawMessage, err error) {
	var f wire.Frame
	if err := f.Parse(wamp.UnsafeBytes(frame)); err != nil {
		return nil, nil, err
	}

	raw := f.Payload.Raw
	if f.Serializer != wamp.JSON && f.Payload.N > 0 {
		raw, err = new(codec.Transcoder).Transcode(nil, f.Serializer, wamp.JSON, f.Payload, codec.LossUseNearest)
		if err != nil {
			return nil, nil, err
		}
	}

	var values []json.RawMessage
	if err := json.Unmarshal(slices.Concat([]byte("["), raw, []byte("]")), &values); err != nil {
		return nil, nil, err
	}

	values = append(values, []json.RawMessage{[]byte("[]"), []byte("{}")}[min(len(values), 2):]...)
	return values[0], values[1], nil
}

// Clear implements admin.RetainedEvents.
func (a RetainedAdmin) Clear(realm, topic string, isPrefix bool) (cleared int, complete bool, err error) {
	r, err := a.findRealm(realm)
	if err != nil {
		return 0, false, err
	}

	var topics []string
	if isPrefix {
		for name := range r.Retained().Topics {
			if strings.HasPrefix(name, topic) {
				topics = append(topics, name)
			}
		}
	} else {
		topics = []string{topic}
		if len(topic) > wamp.MaxURIBytes || !wamp.ValidURI([]byte(topic), wamp.Exact, false) {
			err := fmt.Errorf("%s is not a valid topic: to clear several topics, specify a prefix", wamp.Quoted(topic))
			return 0, false, err
		}
	}

	for batch := range slices.Chunk(topics, clearRetainedBatchSize) {
		n, err := a.RunOnClusterLoop(func(s *Service, done func(int, error)) {
			done(s.clearRetainedTopics(realm, batch))
		})
		cleared += n
		if err != nil {
			return cleared, false, err
		}
	}

	missing, err := a.RunOnClusterLoop(func(s *Service, done func(int, error)) {
		s.awaitClears(realm, func(missing int) { done(missing, nil) })
	})
	return cleared, missing == 0, err
}

// clearRetainedTopics clears the topics, and returns the number of those that had an event.
func (s *Service) clearRetainedTopics(realm string, topics []string) (int, error) {
	n := 0
	r := s.config.Realms.Find([]byte(realm))
	for _, topic := range topics {
		if r != nil && r.Retained().Of(topic).HasValue() {
			n++
		}
		if s.cluster.ClearRetained(realm, topic, 0) != route.NoLimit {
			return n, fmt.Errorf("stopped at %s, which was not cleared: %s", wamp.Quoted(topic), tombstoneLimitText)
		}
	}
	return n, nil
}

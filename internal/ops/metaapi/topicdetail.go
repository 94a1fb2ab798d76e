package metaapi

import (
	"fmt"

	"kleeblatt/broker"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/pertopic"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
)

// DescribeTopic implements admin.Cluster.
func (a ClusterAdmin) DescribeTopic(q admin.TopicQuery) (admin.TopicDetail, error) {
	if err := validateTopic(q.Topic); err != nil {
		return admin.TopicDetail{}, err
	}

	d, err := awaitOnClusterLoop(a, func(s *Service, done func(*admin.TopicDetail)) {
		s.AfterNearPeers(q.Realm, func() { s.DescribeTopic(q, done) })
	})
	if err != nil {
		return admin.TopicDetail{}, err
	}
	if d == nil {
		return admin.TopicDetail{}, fmt.Errorf("this node does not serve realm %s", wamp.Quoted(q.Realm))
	}
	return *d, nil
}

// DescribeTopic passes done the member count, histories and retained event of a topic, or nil if
// the node does not serve the realm. It reads the histories with the same peer requests that serve
// clients, so it also works when peers run an older release.
func (s *Service) DescribeTopic(q admin.TopicQuery, done func(*admin.TopicDetail)) {
	r := s.config.Realms.Get(q.Realm)
	if r == nil {
		done(nil)
		return
	}

	d := &admin.TopicDetail{Members: s.cluster.Rooms().CountMembers(q.Realm, q.Topic), Retained: latestRetained(r, &q)}
	d.Backends = describeBackendsOfURI(s.config.Realms, r, q.Topic)

	join := machine.NewCompletionGroup(func() { done(d) })
	// add appends an entry to d.Histories before that history is read, and returns the entry's
	// index. The order of the entries therefore does not depend on which read finishes first.
	add := func(match wamp.Match, topic string) int {
		join.Add()
		d.Histories = append(d.Histories, admin.TopicHistory{Topic: topic, Match: match.String()})
		return len(d.Histories) - 1
	}

	if _, ok := s.config.Realms.Policy().TopicHistories(q.Realm).Limits(q.Topic); ok {
		at := add(wamp.Exact, q.Topic)
		s.cluster.ReadTopicHistory(q.Realm, q.Topic, "", func(result pertopic.Result) {
			x := &d.Histories[at]
			x.EventCount = len(result.Records)
			x.Incomplete = !result.Available || !result.Complete
			for _, record := range result.Records {
				x.Bytes += len(record.Frame)
			}
			join.Done()
		})
	}

	for _, h := range r.Histories() {
		if !broker.PatternMatchesTopic(h.Match, h.Topic, q.Topic) || !isHistoryRecording(r, &h) {
			continue
		}

		at := add(h.Match, h.Topic)
		s.cluster.ReadHistory(q.Realm, &h, func(events []*topics.HistoryEvent, complete bool) {
			x := &d.Histories[at]
			x.Incomplete = !complete || s.anyPeerMissing()
			for _, e := range events {
				if e.Topic == q.Topic && !e.IsOmission {
					x.EventCount++
					x.Bytes += len(e.Body)
				}
			}
			join.Done()
		})
	}

	join.Done()
}

// isHistoryRecording reports whether the history h, which is not a per-topic history, has started
// to record events and can be read. That is the case once the routing table has a subscription for
// it. The realm r may be nil.
func isHistoryRecording(r *route.Realm, h *route.HistoryConfig) bool {
	return r != nil && r.Cell.Load().Broker.Get(topics.Key{Match: h.Match, Topic: h.Topic}) != nil
}

func latestRetained(r *route.Realm, q *admin.TopicQuery) *admin.RetainedEvent {
	for e := range r.Retained().Of(q.Topic).LatestFirst {
		if !e.Void {
			x := toAdminRetainedEvent(r, e)
			if q.IncludePayload && x.Size <= admin.MaxShownPayloadBytes {
				// The error is ignored here; the admin endpoint /retained/get reports it.
				x.Args, x.Kwargs, _ = payloadAsJSON(e.Body)
			}
			return &x
		}
		if e.Filter.Has == 0 { // an event without a receiver filter supersedes all older events of the topic
			break
		}
	}
	return nil
}

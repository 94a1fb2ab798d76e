package metaapi

import (
	"fmt"
	"slices"

	"kleeblatt/broker"
	"kleeblatt/internal/cluster/pertopic"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// HistoryAdmin implements admin.Histories. It transcodes the events to JSON outside the cluster
// loop.
type HistoryAdmin struct {
	Realms      *route.Realms
	ClusterLoop ClusterAdmin
}

// topicHistories lists the event histories that record one topic.
type topicHistories struct {
	realm              *route.Realm
	hasPerTopicHistory bool
	// the histories that are configured without per_topic; one whose configured URI equals the
	// topic comes first
	patternHistories []route.HistoryConfig
}

// findHistories returns the histories that record a topic, or an error if there are none. For a
// history that is configured without the option per_topic, the topic parameter may also be the
// history's configured pattern.
func (a HistoryAdmin) findHistories(realm, topic string) (h topicHistories, err error) {
	h.realm = a.Realms.Find([]byte(realm))
	if h.realm == nil {
		return h, fmt.Errorf("this node does not serve realm %s", wamp.Quoted(realm))
	}

	topicErr := validateTopic(topic)
	for _, c := range h.realm.Histories() {
		if c.Topic == topic {
			h.patternHistories = slices.Insert(h.patternHistories, 0, c)
		} else if topicErr == nil && broker.PatternMatchesTopic(c.Match, c.Topic, topic) {
			h.patternHistories = append(h.patternHistories, c)
		}
	}
	if topicErr == nil {
		_, h.hasPerTopicHistory = a.Realms.Policy().TopicHistories(realm).Limits(topic)
	}

	switch {
	case h.hasPerTopicHistory || len(h.patternHistories) > 0:
		return h, nil
	case topicErr != nil:
		return h, topicErr
	}
	return h, fmt.Errorf("%s has no history in realm %s: check the topic, the realm and the setting history",
		wamp.Quoted(topic), wamp.Quoted(realm))
}

// Get implements admin.Histories.
func (a HistoryAdmin) Get(realm, topic string) (admin.History, error) {
	h, err := a.findHistories(realm, topic)
	if err != nil {
		return admin.History{}, err
	}
	if !h.hasPerTopicHistory {
		return a.getPatternHistory(realm, topic, &h.patternHistories[0])
	}

	r, err := a.readPerTopicHistory(realm, topic)
	if err != nil {
		return admin.History{}, err
	}
	if r.Refused {
		err := fmt.Errorf("cannot read the history of %s: %s", wamp.Quoted(topic), historyReadLimitText)
		return admin.History{}, err
	}

	history := admin.History{
		Complete:         r.Available && r.Complete,
		AbsentNodes:      r.AbsentNodes,
		HasEvictedEvents: r.Truncation.EvictedUpToStamp != 0,
		Truncated:        r.Truncation.Truncated,
	}
	for _, record := range r.Records {
		history.Events = append(history.Events, decodeHistoryEvent(record.At, record.Frame))
	}
	return history, nil
}

func (a HistoryAdmin) readPerTopicHistory(realm, topic string) (pertopic.Result, error) {
	return awaitOnClusterLoop(a.ClusterLoop, func(s *Service, done func(pertopic.Result)) {
		s.runAfterWorkersFlush(func() { s.cluster.ReadTopicHistory(realm, topic, "", done) })
	})
}

func (a HistoryAdmin) getPatternHistory(realm, topic string, h *route.HistoryConfig) (admin.History, error) {
	type result struct {
		admin.History
		events []*topics.HistoryEvent
	}

	r, err := awaitOnClusterLoop(a.ClusterLoop, func(s *Service, done func(result)) {
		if !isHistoryRecording(s.config.Realms.Get(realm), h) {
			done(result{})
			return
		}

		s.cluster.ReadHistory(realm, h, func(events []*topics.HistoryEvent, complete bool) {
			absent := s.cluster.MissingNodes()
			done(result{admin.History{Complete: complete && absent == nil, AbsentNodes: absent}, events})
		})
	})

	for _, e := range r.events {
		switch {
		case e.Topic != topic && h.Topic != topic:
			continue
		case e.IsOmission:
			r.HasEvictedEvents = true
		default:
			r.Events = append(r.Events, decodeHistoryEvent(e.At, e.Body))
		}
	}
	return r.History, err
}

func decodeHistoryEvent(at int64, frame string) admin.HistoryEvent {
	e := admin.HistoryEvent{Timestamp: codec.FormatUnixMillis(at), Size: len(frame)}

	var f wire.Frame
	err := f.Parse(wamp.UnsafeBytes(frame))
	if err == nil {
		e.Topic = string(f.URI)
		e.Publication = f.ID
		e.HasRecipientFilter = f.Filter.Has != 0
		if f.Flags&wire.FlagDisclose != 0 {
			e.Publisher = string(f.From.AuthID)
		}
		e.Args, e.Kwargs, err = payloadAsJSON(frame)
	}
	if err != nil {
		e.Error = err.Error()
	}

	return e
}

// Clear implements admin.Histories.
func (a HistoryAdmin) Clear(realm, topic string) (cleared admin.ClearedHistory, err error) {
	h, err := a.findHistories(realm, topic)
	if err != nil {
		return cleared, err
	}
	if !h.hasPerTopicHistory {
		return cleared, fmt.Errorf("cannot clear %s: its history has no per_topic, "+
			"and only those with per_topic can be cleared", wamp.Quoted(topic))
	}

	before, err := a.readPerTopicHistory(realm, topic)
	if err != nil {
		return cleared, err
	}
	cleared.WasEmpty = before.Complete && len(before.Records) == 0

	_, err = a.ClusterLoop.RunOnClusterLoop(func(s *Service, done func(int, error)) {
		s.cluster.ClearTopicHistory(realm, topic, "", func(err error) { done(0, err) })
	})
	if err != nil {
		return cleared, fmt.Errorf("cannot clear the history of %s: %w", wamp.Quoted(topic), err)
	}

	for _, c := range h.patternHistories {
		cleared.UnclearedStores = append(cleared.UnclearedStores,
			"the history "+wamp.Quoted(c.Topic)+", which has no per_topic")
	}
	if latestRetained(h.realm, &admin.TopicQuery{Topic: topic}) != nil {
		cleared.UnclearedStores = append(cleared.UnclearedStores, "the topic's retained event")
	}

	return cleared, nil
}

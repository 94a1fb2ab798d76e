package metaapi

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

const (
	// historyScanBatchSize is how many topics a node examines in one loop iteration.
	historyScanBatchSize = 4096
	historyListTimeout   = 5 * time.Second
)

// nodeHistoryTopics is the response to wire.RequestHistoryTopics.
type nodeHistoryTopics struct {
	Topics      []string `json:"topics"`
	HasMore     bool     `json:"more"`
	IsComplete  bool     `json:"complete"` // the node knows of no events that are out of reach
	AbsentNodes []string `json:"absent"`
}

// topicPage collects the topics that a query selects.
type topicPage struct {
	query  admin.HistoryTopicQuery
	topics firstItems[string]
}

func newTopicPage(q admin.HistoryTopicQuery) *topicPage {
	return &topicPage{
		q, firstItems[string]{limit: min(max(q.Limit, 1), admin.MaxHistoryTopics), compare: strings.Compare},
	}
}

func (p *topicPage) add(topic string) {
	if strings.HasPrefix(topic, p.query.Prefix) && topic > p.query.After {
		p.topics.add(topic)
	}
}

func (s *Service) serveHistoryTopics(_ string, q admin.HistoryTopicQuery, respond func(nodeHistoryTopics)) {
	page := newTopicPage(q)
	position := math.MaxInt

	var scan func()
	scan = func() {
		position = s.cluster.ScanTopicHistories(q.Realm, position, historyScanBatchSize, page.add)
		if position > 0 {
			s.executors[0].RunLater(scan)
			return
		}

		var r nodeHistoryTopics
		r.Topics, r.HasMore = page.topics.sorted()
		r.IsComplete, r.AbsentNodes = s.cluster.TopicHistoryCoverage(q.Realm)
		respond(r)
	}
	s.runAfterWorkersFlush(scan)
}

// historyListing merges the topics of all nodes and histories, outside the cluster loop.
type historyListing struct {
	*topicPage
	result           admin.HistoryTopics
	hasMore          bool
	inPatternHistory map[string]bool
}

// ListTopics implements admin.Histories.
func (a HistoryAdmin) ListTopics(q admin.HistoryTopicQuery) (admin.HistoryTopics, error) {
	realm := a.Realms.Find([]byte(q.Realm))
	if realm == nil {
		return admin.HistoryTopics{}, fmt.Errorf("this node does not serve realm %s", wamp.Quoted(q.Realm))
	}

	l := historyListing{topicPage: newTopicPage(q), inPatternHistory: map[string]bool{}}
	l.result.Complete = true
	if err := l.addPerTopicHistories(a.ClusterLoop); err != nil {
		return admin.HistoryTopics{}, err
	}
	for _, h := range realm.Histories() {
		if err := l.addPatternHistory(a.ClusterLoop, &h); err != nil {
			return admin.HistoryTopics{}, err
		}
	}

	topics, hasMore := l.topics.sorted()
	for _, topic := range topics {
		l.result.Topics = append(l.result.Topics, admin.HistoryTopic{Topic: topic, IsShared: l.inPatternHistory[topic]})
	}
	if (hasMore || l.hasMore) && len(topics) > 0 {
		l.result.NextPageAfter = topics[len(topics)-1]
	}
	return l.result, nil
}

func (l *historyListing) addPerTopicHistories(loop ClusterAdmin) error {
	responses := map[string]json.RawMessage{}
	missing, err := awaitOnClusterLoop(loop, func(s *Service, done func([]admin.MissingPeer)) {
		collect := func(node string, response json.RawMessage) { responses[node] = response }
		requestFromAllNodes(s, wire.RequestHistoryTopics, l.query, historyListTimeout, collect, done)
	})
	if err != nil {
		return err
	}

	for _, m := range missing {
		l.addMissingNode(m.Node, m.Reason)
	}
	for node, response := range responses {
		var r nodeHistoryTopics
		if json.Unmarshal(response, &r) != nil {
			l.addMissingNode(node, reasonNoResponse)
			continue
		}

		for _, topic := range r.Topics {
			l.add(topic)
		}
		for _, absent := range r.AbsentNodes {
			l.addMissingNode(absent, reasonUnreachable)
		}
		l.hasMore = l.hasMore || r.HasMore
		l.result.Complete = l.result.Complete && r.IsComplete
	}
	return nil
}

func (l *historyListing) addMissingNode(node, reason string) {
	l.result.Complete = false
	if !slices.ContainsFunc(l.result.Missing, func(m admin.MissingPeer) bool { return m.Node == node }) {
		l.result.Missing = append(l.result.Missing, admin.MissingPeer{Node: node, Reason: reason})
	}
}

// addPatternHistory adds the topics of the events in a history without per_topic.
func (l *historyListing) addPatternHistory(loop ClusterAdmin, h *route.HistoryConfig) error {
	q := l.query
	mayMatch := h.Match == wamp.Wildcard || strings.HasPrefix(h.Topic, q.Prefix) || strings.HasPrefix(q.Prefix, h.Topic)
	if !mayMatch {
		return nil
	}

	var events []*topics.HistoryEvent
	isComplete, err := awaitOnClusterLoop(loop, func(s *Service, done func(bool)) {
		if !isHistoryRecording(s.config.Realms.Get(q.Realm), h) {
			done(false)
			return
		}
		s.cluster.ReadHistory(q.Realm, h, func(all []*topics.HistoryEvent, isComplete bool) {
			events = all
			done(isComplete)
		})
	})
	if err != nil {
		return err
	}

	for _, e := range events {
		if !e.IsOmission {
			l.add(e.Topic)
			l.inPatternHistory[e.Topic] = true
		}
	}
	l.result.Complete = l.result.Complete && isComplete
	return nil
}

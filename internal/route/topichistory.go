package route

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
)

const (
	// MaxTopicHistoryEvents is the largest value of the setting per_topic, the number of events in
	// one topic's history. Recording an event takes time in proportion to that number.
	MaxTopicHistoryEvents = 1000
	// MaxHistoryEventBytes limits one encoded event in any history. A larger event is delivered but
	// not stored.
	MaxHistoryEventBytes = 256 << 10
)

// TopicLimits limits the history of one topic.
type TopicLimits struct {
	// Events is the maximum number of stored events.
	Events int
	Bytes  int           // the maximum total size of the events; in a configuration, 0 selects the default
	MaxAge time.Duration // the age at which events are dropped; 0: no limit
}

// Fits reports whether an event whose frame has this size is small enough to be stored in the
// history.
func (l TopicLimits) Fits(bytes int) bool { return bytes <= min(l.Bytes, MaxHistoryEventBytes) }

// TopicHistory gives each topic that matches a pattern a history of its own.
type TopicHistory struct {
	Match   wamp.Match
	Pattern string
	TopicLimits
	// Disks is how many nodes in different zones must have synced an event to disk before it is
	// acknowledged: 1 or 2. With 0, the acknowledgement waits for no disk.
	Disks int
}

// TopicHistories are the per-topic histories of a realm. The first one that matches a topic
// applies.
type TopicHistories []TopicHistory

// Limits returns the effective limits of a topic's history, or false if it has none.
func (t TopicHistories) Limits(topic string) (TopicLimits, bool) {
	h, ok := t.Entry(topic)
	return h.TopicLimits, ok
}

// Entry returns the entry that applies to a topic, with its effective limits, or false if there is
// none.
func (t TopicHistories) Entry(topic string) (TopicHistory, bool) {
	for i := range t {
		if h := &t[i]; auth.Matches(h.Match, h.Pattern, topic) && !wamp.IsReservedURI(wamp.UnsafeBytes(topic)) {
			return TopicHistory{
				h.Match, h.Pattern, TopicLimits{h.Events, cmp.Or(h.Bytes, DefaultHistoryBytes), h.MaxAge}, h.Disks,
			}, true
		}
	}
	return TopicHistory{}, false
}

// HasTopicHistories reports whether any realm or template has per-topic histories.
func (p *Policy) HasTopicHistories() bool { return p.hasTopicHistories }

// HasVolatileTopicHistories reports whether a realm or template that is not durable has per-topic
// histories.
func (p *Policy) HasVolatileTopicHistories() bool { return p.hasVolatileTopicHistories }

// HistoryDisks returns the highest TopicHistory.Disks of all realms and templates.
func (p *Policy) HistoryDisks() int { return p.historyDisks }

// SyncedHistoriesDigest returns a hash of the histories that have TopicHistory.Disks, or 0 if there
// are none.
func (p *Policy) SyncedHistoriesDigest() uint64 { return p.syncedHistoriesDigest }

// checkDisks returns an error if a realm or template has a history with TopicHistory.Disks, but is
// not durable.
func checkDisks(name string, c *RealmConfig) error {
	if !c.Durable && slices.ContainsFunc(c.TopicHistories, func(h TopicHistory) bool { return h.Disks > 0 }) {
		return fmt.Errorf("realm %q has a history with disks=, but is not durable: "+
			"set durable for it, and restart the node", name)
	}
	return nil
}

func (p *Policy) addSyncedHistories(realm string, list TopicHistories) {
	for _, h := range list {
		if h.Disks > 0 {
			p.historyDisks = max(p.historyDisks, h.Disks)
			p.syncedHistoriesDigest += topics.Prefers(topics.Hash(realm+" "+h.Pattern),
				uint64(h.Match)<<8|uint64(h.Disks))
		}
	}
}

// TopicHistories returns the per-topic histories of a realm, which need not be open. p may be nil.
func (p *Policy) TopicHistories(realm string) TopicHistories {
	if p == nil || !p.hasTopicHistories {
		return nil
	}
	if c := p.configByRealmName[realm]; c != nil {
		return c.TopicHistories
	}
	if t := p.matchingTemplate(realm); t != nil {
		return t.TopicHistories
	}
	return nil
}

// Templated reports whether the configuration has no entry with this realm's name, so that only a
// template can define the realm. The realm need not be open.
func (p *Policy) Templated(realm string) bool { return p.configByRealmName[realm] == nil }

func anyRealmConfig(configs []RealmConfig, templates []RealmTemplate, holds func(RealmConfig) bool) bool {
	return slices.ContainsFunc(configs, holds) ||
		slices.ContainsFunc(templates, func(t RealmTemplate) bool { return holds(t.RealmConfig) })
}

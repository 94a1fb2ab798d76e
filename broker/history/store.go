package history

import (
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// Store holds the histories that one node stores, in memory. The zero Store is empty and ready to
// use.
type Store struct {
	logs               map[historyKey]*Log
	logsBySubscription map[uint64]*Log // the histories that are recording, by subscription id

	durableChangeCount uint64

	lastSkipped Oversize
}

type historyKey struct {
	realm *route.Realm
	match wamp.Match
	topic string
}

func historyKeyOf(realm *route.Realm, c *route.HistoryConfig) historyKey {
	return historyKey{realm, c.Match, c.Topic}
}

// Log is one history. It records events from Store.Bind until Store.Stop.
type Log struct {
	events         topics.History
	subscriptionID uint64 // the id of the subscription whose events are recorded; 0 if the history is not recording
	isStarted      bool
	isDurable      bool
	latestDate     int64 // no event has a later date
}

// Start creates the history if necessary and applies its limits. It returns nil if the history is
// already started. Otherwise the caller must subscribe to the topic, and pass the returned Log and
// the subscription id to Bind.
func (s *Store) Start(realm *route.Realm, c *route.HistoryConfig) *Log {
	l := s.getOrCreateLog(realm, c)
	if l.isStarted {
		return nil
	}

	l.isStarted = true
	return l
}

func (s *Store) getOrCreateLog(realm *route.Realm, c *route.HistoryConfig) *Log {
	if s.logs == nil {
		s.logs = map[historyKey]*Log{}
		s.logsBySubscription = map[uint64]*Log{}
	}

	l := s.logs[historyKeyOf(realm, c)]
	if l == nil {
		l = &Log{isDurable: realm.Durable}
		s.logs[historyKeyOf(realm, c)] = l
	}

	limits := c.WithDefaults()
	l.events.EventsMax = limits.Events
	l.events.BytesMax = limits.Bytes
	return l
}

// Restore is Merge for events from a disk or backup. It creates the history if necessary.
func (s *Store) Restore(realm *route.Realm, c *route.HistoryConfig, events []*topics.HistoryEvent) {
	s.getOrCreateLog(realm, c)
	s.Merge(realm, c, events)
}

// DurableChanges returns a number that grows whenever a history of a durable realm may have
// changed.
func (s *Store) DurableChanges() uint64 { return s.durableChangeCount }

func (s *Store) countDurableChange(l *Log) {
	if l != nil && l.isDurable {
		s.durableChangeCount++
	}
}

// Bind makes l record the events of a subscription, unless l was stopped in the meantime.
func (s *Store) Bind(l *Log, subscription uint64) {
	if l.isStarted {
		l.subscriptionID = subscription
		s.logsBySubscription[subscription] = l
	}
}

// Stop ends the recording but preserves the events. It returns the subscription that is no longer
// needed, or 0.
func (s *Store) Stop(realm *route.Realm, c *route.HistoryConfig) (subscription uint64) {
	if l := s.logs[historyKeyOf(realm, c)]; l != nil {
		subscription = l.subscriptionID
		l.subscriptionID = 0
		l.isStarted = false
		delete(s.logsBySubscription, subscription)
	}
	return subscription
}

// Drop discards the events of a stopped history.
func (s *Store) Drop(realm *route.Realm, c *route.HistoryConfig) {
	s.countDurableChange(s.logs[historyKeyOf(realm, c)])
	delete(s.logs, historyKeyOf(realm, c))
}

// Recording returns the number of histories that are recording.
func (s *Store) Recording() int { return len(s.logsBySubscription) }

// Records reports whether a history is recording the events of the subscription with this id.
func (s *Store) Records(subscription uint64) bool { return s.logsBySubscription[subscription] != nil }

// Record adds a publication to the histories of the subscriptions that it matches. at is the time
// of its arrival, in Unix milliseconds. A history for which the publication is too large gets an
// omission. Record then returns false, and LastSkipped has the sizes.
func (s *Store) Record(at int64, f *wire.Frame, matches []*topics.Entry) bool {
	if FiltersBySessionID(&f.Filter) || f.Flags&wire.FlagLocalCopy != 0 {
		return true
	}

	var date int64
	maxDate := at*1e3 + route.MaxDateLeadMicros
	if f.Flags&wire.FlagDated != 0 && f.Date <= maxDate {
		at, date = f.Date/1e3, f.Date
	}

	fitsAll := true
	var body []byte
	var e *topics.HistoryEvent
	for _, entry := range matches {
		l := s.logsBySubscription[entry.ID]
		if l == nil {
			continue
		}
		if f.IsHeldCopy() {
			s.release(l, f)
			continue
		}

		if body == nil {
			body = wire.AppendWithoutSequenceFields(nil, f)
		}
		l.dropDatesAfter(maxDate)

		size := checkSize(len(body)-f.Filter.TemporaryBytes(), l.events.MaxBodyBytes(wamp.UnsafeString(f.URI)))
		if size.TooLarge() {
			s.lastSkipped = size
			fitsAll = false
			l.events.Add(&topics.HistoryEvent{
				ID:         f.ID,
				At:         at,
				Topic:      string(f.URI),
				Publisher:  f.From.Session,
				Date:       date,
				IsOmission: true,
			})
		} else {
			if e == nil {
				e = parseEvent(at, date, string(body))
			}
			l.events.Add(e)
		}

		l.latestDate = max(l.latestDate, date)
		s.countDurableChange(l)
	}
	return fitsAll
}

// release lets the recipients of a held copy read its original, if the history still has that.
func (s *Store) release(l *Log, heldCopy *wire.Frame) {
	isRecipient := func(authID []byte) bool { return heldCopy.Filter.Admits(0, wamp.UnsafeString(authID), "") }
	l.events.Replace(heldCopy.ID, func(e *topics.HistoryEvent) *topics.HistoryEvent {
		if e.IsOmission {
			return e
		}

		s.countDurableChange(l)
		return parseEvent(e.At, e.Date, wire.LiftExclusion(e.Body, isRecipient))
	})
}

// LastSkipped returns the size of the last publication that Record has skipped, and the limit that
// it exceeded.
func (s *Store) LastSkipped() (bytes, limit int) { return s.lastSkipped.Bytes, s.lastSkipped.Limit }

// FiltersBySessionID reports whether a publication includes or excludes sessions by id. A history
// without per_topic never returns such events (EVH-10), because the sessions may be gone by then.
func FiltersBySessionID(f *topics.Filter) bool {
	return f.Has&(topics.HasExclude|topics.HasEligible) != 0
}

// Events returns a history's events, oldest first. The slice is valid until the store changes.
func (s *Store) Events(realm *route.Realm, c *route.HistoryConfig) []*topics.HistoryEvent {
	if l := s.logs[historyKeyOf(realm, c)]; l != nil {
		return l.events.Events()
	}
	return nil
}

// Merge adds the events of another node to a history, if the store has that history.
func (s *Store) Merge(realm *route.Realm, c *route.HistoryConfig, events []*topics.HistoryEvent) {
	if l := s.logs[historyKeyOf(realm, c)]; l != nil {
		for _, e := range events {
			l.latestDate = max(l.latestDate, e.Date)
		}
		l.events.Merge(events)
		s.countDurableChange(l)
	}
}

// DropDatesAfter removes the dates after maxDate from all histories.
func (s *Store) DropDatesAfter(maxDate int64) {
	for _, l := range s.logs {
		l.dropDatesAfter(maxDate)
	}
}

// WithoutDatesAfter returns a copy of events that lacks the dates after maxDate.
func WithoutDatesAfter(events []*topics.HistoryEvent, maxDate int64) []*topics.HistoryEvent {
	events = slices.Clone(events)
	for i, e := range events {
		if e.Date > maxDate {
			events[i] = withoutDate(e)
		}
	}
	return events
}

// dropDatesAfter removes the dates that a wrong clock has issued. Their events stay in place, and
// new events follow them.
func (l *Log) dropDatesAfter(maxDate int64) {
	if l.latestDate <= maxDate {
		return
	}

	l.latestDate = maxDate
	for _, e := range slices.Clone(l.events.Events()) {
		if e.Date > maxDate {
			l.events.Replace(e.ID, withoutDate)
		}
	}
}

func withoutDate(e *topics.HistoryEvent) *topics.HistoryEvent {
	undated := *e
	undated.Date = 0
	return &undated
}

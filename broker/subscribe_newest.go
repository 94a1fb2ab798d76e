package broker

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A subscriber that displays a value needs only a few events per second, but always the latest.
// With SUBSCRIBE.Options.x_newest, it gets at most one event per topic within that many
// milliseconds. Of the events in between, the newest waits here until the interval ends, so the
// last event of a burst always arrives. While the subscriber is behind, its events continue to wait
// (subscribe_newest_overdue.go), and their publishers are not paused.
//
// Each topic of a pattern has its own interval, which starts whenever an event is sent, including a
// retained one.

const (
	maxNewestIntervalMillis = 60_000
	// maxNewestTopicsPerSession and maxNewestWaitingBytes limit the topics and the bytes of the
	// events that wait for one session's x_newest intervals. An event that would exceed either is
	// sent at once, and counted.
	maxNewestTopicsPerSession = 1 << 14
	maxNewestWaitingBytes     = 4 << 20
	// maxNewestIntervalTimers limits how many x_newest intervals may be running on a worker.
	// newestState.timerPool adds a reserve on top of this limit. Intervals of ended sessions count
	// until they expire.
	maxNewestIntervalTimers = 1 << 17
)

// newestState holds a worker's subscriptions with x_newest and their waiting events.
type newestState struct {
	broker      *Broker
	sessions    *session.Table
	diagnostics *session.Diagnostics
	stats       *session.Counters

	bySlot             map[uint32]*newestSessionState
	byTimer            map[uint64]*newestTopicState // the topics with a running interval, by the key of their timer
	timerPool          reserve.Pool                 // limits the number of entries in byTimer
	lastSequenceNumber uint64                       // the last number assigned to a waiting event or a timer key
	// the most recently stored event, so that all subscribers that wait for it share one copy
	lastWaitingEvent *waitingEvent
	dueTopics        []*newestTopicState // the topics whose interval ended in this step
}

// newestSessionState holds one session's subscriptions with x_newest.
type newestSessionState struct {
	intervalsBySubscription map[uint64]int64 // each subscription's x_newest interval in nanoseconds, by subscription id
	topics                  map[subscriptionTopicKey]*newestTopicState
	// the head of the list of each subscription's entries in topics, by subscription id
	firstTopicBySubscription map[uint64]*newestTopicState
	waitingEventBytes        int // the total size of the session's waiting events
	overdue                  overdueQueue
}

func (s *newestSessionState) addTopic(l *newestTopicState) {
	s.topics[l.subscriptionTopicKey] = l

	l.next = s.firstTopicBySubscription[l.subscriptionID]
	if l.next != nil {
		l.next.previous = l
	}
	s.firstTopicBySubscription[l.subscriptionID] = l
}

func (s *newestSessionState) removeTopic(l *newestTopicState) {
	delete(s.topics, l.subscriptionTopicKey)
	s.overdue.remove(l)

	if l.next != nil {
		l.next.previous = l.previous
	}
	switch {
	case l.previous != nil:
		l.previous.next = l.next
	case l.next != nil:
		s.firstTopicBySubscription[l.subscriptionID] = l.next
	default:
		delete(s.firstTopicBySubscription, l.subscriptionID)
	}

	l.previous = nil
	l.next = nil
}

// subscriptionTopicKey identifies a topic of a subscription. topic is empty for an exact
// subscription.
type subscriptionTopicKey struct {
	subscriptionID uint64
	topic          string
}

// newestTopicState is the x_newest state of one topic for one session. It exists while the session
// has recently been sent an event of the topic.
type newestTopicState struct {
	subscriptionTopicKey
	realm      *route.Realm // the realm that is charged for this topic's timer
	slot       uint32
	nextSendAt int64         // the earliest time for the next event
	event      *waitingEvent // the newest event since the last one sent, or nil
	isOverdue  bool          // the topic waits in its session's overdueQueue

	previous, next *newestTopicState // among the topics of the same session and subscription
}

// waitingEvent is a publication that is delayed until the x_newest intervals of one or more
// sessions end.
type waitingEvent struct {
	arrivalSequenceNumber uint64 // a sequence number that gives the order of arrival
	publicationID         uint64
	frame                 []byte
	realm                 *route.Realm // the realm that is charged for the frame while any session waits for it
	waiterCount           int
}

// parseNewestInterval reads Options.x_newest, in milliseconds. 0 means no interval.
func parseNewestInterval(o *codec.Options) (ms uint32, ok bool) {
	return uint32(min(o.Newest, maxNewestIntervalMillis)), o.Newest <= maxNewestIntervalMillis
}

// setInterval sets a subscription's x_newest interval. With 0, the waiting events are sent, and the
// session gets every event again.
func (ns *newestState) setInterval(slot uint32, id uint64, ms uint32) {
	c := ns.bySlot[slot]
	switch {
	case ms == 0 && (c == nil || c.intervalsBySubscription[id] == 0):
		return
	case ms == 0:
		ns.clearInterval(slot, id, func(l *newestTopicState) { ns.dueTopics = append(ns.dueTopics, l) })
		ns.sendDueEvents()
		return
	case c == nil:
		c = &newestSessionState{
			intervalsBySubscription:  map[uint64]int64{},
			topics:                   map[subscriptionTopicKey]*newestTopicState{},
			firstTopicBySubscription: map[uint64]*newestTopicState{},
		}
		if ns.bySlot == nil {
			ns.bySlot = map[uint32]*newestSessionState{}
			ns.byTimer = map[uint64]*newestTopicState{}
			ns.timerPool.Rule = reserve.Rule{Limit: reserve.CapacityWithReserve(maxNewestIntervalTimers)}
		}
		ns.bySlot[slot] = c
		ns.sessions.Receivers[slot].Flags |= session.UsesNewestFlag
		ns.freeBytes(slot) // measures the round trip before events fill the line
	}
	c.intervalsBySubscription[id] = int64(ms) * int64(time.Millisecond)
}

// clearInterval removes a subscription's x_newest interval. It calls onWaiting for each topic that
// has a waiting event, or discards those events if onWaiting is nil.
func (ns *newestState) clearInterval(slot uint32, id uint64, onWaiting func(*newestTopicState)) {
	c := ns.bySlot[slot]
	if c == nil || c.intervalsBySubscription[id] == 0 {
		return
	}

	delete(c.intervalsBySubscription, id)
	for l := c.firstTopicBySubscription[id]; l != nil; l = c.firstTopicBySubscription[id] {
		c.removeTopic(l)
		if l.event != nil && onWaiting != nil {
			onWaiting(l)
		} else {
			ns.takeWaitingEvent(c, l)
		}
	}

	if len(c.intervalsBySubscription) == 0 {
		ns.dropSession(slot)
	}
}

// dropSession removes all x_newest state of a session.
func (ns *newestState) dropSession(slot uint32) {
	if ns.sessions.Receivers[slot].Flags&session.UsesNewestFlag != 0 {
		ns.sessions.Receivers[slot].Flags &^= session.UsesNewestFlag
		delete(ns.bySlot, slot) // the topics' timers release the remaining state when they fire
	}
}

// takeWaitingEvent removes and returns the waiting event of the topic l, and releases the memory
// that was charged for it. It returns nil if no event is waiting. The session state c is nil if the
// subscription has ended.
func (ns *newestState) takeWaitingEvent(c *newestSessionState, l *newestTopicState) *waitingEvent {
	e := l.event
	if e == nil {
		return nil
	}

	l.event = nil
	if c != nil {
		c.waitingEventBytes -= len(e.frame)
	}

	e.waiterCount--
	if e.waiterCount == 0 {
		ns.broker.core.ResourceUsage.DelayedEventPool.Release(e.realm.PoolOwner(), int64(len(e.frame)))
	}
	return e
}

// delay delays a publication until the topic's x_newest interval ends, and discards any older event
// that waits for that interval. It returns false if the publication has to be sent now instead.
func (ns *newestState) delay(now int64, slot uint32, e *topics.Entry, f *wire.Frame) bool {
	c := ns.bySlot[slot]
	interval := c.intervalsBySubscription[e.ID]
	if interval == 0 {
		return false
	}

	l := ns.topicStateOf(now, slot, c, e.ID, e.Match, f.URI)
	if l == nil {
		return false
	}
	if ns.takeWaitingEvent(c, l) != nil {
		ns.diagnostics.RecordEventMiss(now, slot, e, f, session.MissReplacedByNewer)
	}

	if now >= l.nextSendAt {
		if !ns.isBehind(slot, c) {
			l.nextSendAt = now + interval
			return false
		}
		ns.markOverdue(now, c, l)
	}

	if c.waitingEventBytes+len(f.Payload.Raw) > maxNewestWaitingBytes { // this check saves encoding the frame
		ns.stats.Limited[route.LimitNewest]++
		return false
	}

	if ns.lastWaitingEvent == nil || ns.lastWaitingEvent.publicationID != f.ID || ns.lastWaitingEvent.realm != l.realm {
		ns.lastSequenceNumber++
		ns.lastWaitingEvent = &waitingEvent{
			arrivalSequenceNumber: ns.lastSequenceNumber,
			publicationID:         f.ID,
			frame:                 wire.AppendFrame(nil, f),
			realm:                 l.realm,
		}
	}

	if c.waitingEventBytes+len(ns.lastWaitingEvent.frame) > maxNewestWaitingBytes {
		ns.stats.Limited[route.LimitNewest]++
		return false
	}
	if ns.lastWaitingEvent.waiterCount == 0 &&
		!ns.broker.core.ChargeDelayedEvent(ns.lastWaitingEvent.realm.PoolOwner(), len(ns.lastWaitingEvent.frame)) {
		return false
	}

	ns.lastWaitingEvent.waiterCount++
	l.event = ns.lastWaitingEvent
	c.waitingEventBytes += len(l.event.frame)
	return true
}

// topicStateOf returns the x_newest state of a subscription's topic, and creates that state with a
// timer if necessary. It returns nil if a limit is reached.
func (ns *newestState) topicStateOf(
	now int64,
	slot uint32,
	c *newestSessionState,
	id uint64,
	match wamp.Match,
	topic []byte,
) *newestTopicState {
	k := subscriptionTopicKey{subscriptionID: id}
	if match != wamp.Exact {
		k.topic = wamp.UnsafeString(topic)
	}
	if l := c.topics[k]; l != nil {
		return l
	}

	if len(c.topics) >= maxNewestTopicsPerSession {
		ns.stats.Limited[route.LimitNewest]++
		return nil
	}

	realm := ns.sessions.BySlot[slot].Realm
	if !ns.timerPool.Take(realm.PoolOwner(), 1) {
		ns.stats.Limited[route.LimitDelayedEvents]++
		return nil
	}

	k.topic = strings.Clone(k.topic)
	l := &newestTopicState{subscriptionTopicKey: k, realm: realm, slot: slot}
	c.addTopic(l)
	ns.setTimer(l, now+c.intervalsBySubscription[id])
	return l
}

func (ns *newestState) setTimer(l *newestTopicState, at int64) {
	ns.lastSequenceNumber++
	ns.byTimer[ns.lastSequenceNumber] = l
	ns.broker.core.Timers.Add(session.Timer{DueAt: at, Kind: session.NewestIntervalTimer, Key: ns.lastSequenceNumber})
}

// onTimer is called when a topic's x_newest interval may have ended.
func (ns *newestState) onTimer(now int64, key uint64) {
	l := ns.byTimer[key]
	delete(ns.byTimer, key)
	c := ns.bySlot[l.slot]
	if c == nil || c.topics[l.subscriptionTopicKey] != l {
		ns.takeWaitingEvent(nil, l)
		ns.timerPool.Release(l.realm.PoolOwner(), 1)
		return
	}

	interval := c.intervalsBySubscription[l.subscriptionID]
	switch {
	case now < l.nextSendAt: // an event was sent meanwhile
		ns.setTimer(l, l.nextSendAt)
	case l.isOverdue:
		ns.setTimer(l, now+interval)
	case l.event == nil:
		c.removeTopic(l)
		ns.timerPool.Release(l.realm.PoolOwner(), 1)
	case ns.isBehind(l.slot, c):
		ns.markOverdue(now, c, l)
		ns.setTimer(l, now+interval)
	default:
		ns.dueTopics = append(ns.dueTopics, l)
		l.nextSendAt = now + interval
		ns.setTimer(l, l.nextSendAt)
	}
}

// sendDueEvents sends the delayed events whose x_newest interval has ended. Each event is encoded
// once per subscription and serializer.
func (ns *newestState) sendDueEvents() {
	// Skip the topics whose waiting event is gone. Another timer of this tick may have delivered a
	// newer event, which was sent at once and replaced the waiting one.
	ns.dueTopics = slices.DeleteFunc(ns.dueTopics, func(l *newestTopicState) bool { return l.event == nil })
	slices.SortFunc(ns.dueTopics, func(a, b *newestTopicState) int {
		return cmp.Or(
			cmp.Compare(a.event.arrivalSequenceNumber, b.event.arrivalSequenceNumber),
			cmp.Compare(a.subscriptionID, b.subscriptionID),
			cmp.Compare(ns.sessions.Receivers[a.slot].Serializer, ns.sessions.Receivers[b.slot].Serializer),
		)
	})

	for due := ns.dueTopics; len(due) > 0; {
		first := due[0]
		n := 1
		for n < len(due) && due[n].event == first.event && due[n].subscriptionID == first.subscriptionID &&
			ns.sessions.Receivers[due[n].slot].Serializer == ns.sessions.Receivers[first.slot].Serializer {
			n++
		}
		ns.sendWaitingEvent(due[:n])
		due = due[n:]
	}

	clear(ns.dueTopics)
	ns.dueTopics = ns.dueTopics[:0]
}

// flushSession sends a session's waiting events before their intervals end. It is for a client that
// is leaving the node, because its next session will not get them.
func (ns *newestState) flushSession(slot uint32) {
	c := ns.bySlot[slot]
	if c == nil || c.waitingEventBytes == 0 {
		return
	}

	ns.sendDueEvents() // a timer of this tick may have listed some of the topics already
	for _, l := range c.topics {
		ns.dueTopics = append(ns.dueTopics, l)
	}
	ns.sendDueEvents()
}

// sendWaitingEvent sends the event for which all of the topics wait.
func (ns *newestState) sendWaitingEvent(to []*newestTopicState) {
	frame := to[0].event.frame
	for _, l := range to {
		if c := ns.bySlot[l.slot]; c != nil && ns.sessions.BySlot[l.slot].State == session.StateOpen {
			ns.takeWaitingEvent(c, l)
		}
	}
	ns.sendStoredEvent(frame, to)
}

// startInterval starts a topic's x_newest interval when the session gets a retained event.
func (ns *newestState) startInterval(now int64, slot uint32, id uint64, match wamp.Match, f *wire.Frame) {
	c := ns.bySlot[slot]
	if c.intervalsBySubscription[id] == 0 {
		return
	}
	if l := ns.topicStateOf(now, slot, c, id, match, f.URI); l != nil {
		l.nextSendAt = now + c.intervalsBySubscription[id]
		if l.event != nil && l.event.publicationID == f.ID {
			ns.takeWaitingEvent(c, l)
		}
	}
}

// discardWaiting discards a topic's waiting event if it is the given publication.
func (ns *newestState) discardWaiting(slot uint32, e *topics.Entry, topic []byte, publication uint64) {
	if l := ns.waitingTopic(slot, e, topic); l != nil && l.event.publicationID == publication {
		ns.takeWaitingEvent(ns.bySlot[slot], l)
	}
}

// discardWaitingValue discards a topic's waiting event if that has the option retain.
func (ns *newestState) discardWaitingValue(slot uint32, e *topics.Entry, topic []byte) {
	var f wire.Frame
	if l := ns.waitingTopic(slot, e, topic); l != nil && f.Parse(l.event.frame) == nil && f.Flags&wire.FlagRetain != 0 {
		ns.takeWaitingEvent(ns.bySlot[slot], l)
	}
}

// waitingTopic returns a topic's state if it has a waiting event, and otherwise nil.
func (ns *newestState) waitingTopic(slot uint32, e *topics.Entry, topic []byte) *newestTopicState {
	k := subscriptionTopicKey{subscriptionID: e.ID}
	if e.Match != wamp.Exact {
		k.topic = wamp.UnsafeString(topic)
	}

	if l := ns.bySlot[slot].topics[k]; l != nil && l.event != nil {
		return l
	}
	return nil
}

// sendStoredEvent sends a publication to the topics' sessions, which have the same subscription and
// serializer.
func (ns *newestState) sendStoredEvent(frame []byte, to []*newestTopicState) {
	b := ns.broker
	f := &b.core.Scratch.ReparsedFrame
	if f.Parse(frame) != nil {
		panic("worker: cannot parse a pending event")
	}

	sub := b.subscriptionsByID.get(to[0].subscriptionID)
	s := b.core.Sessions.Receivers[to[0].slot].Serializer
	a := receiverGroup{
		entry:           &topics.Entry{Key: topics.Key{Match: sub.match}, ID: to[0].subscriptionID},
		maxMessageBytes: math.MaxUint32,
		serializer:      s,
	}

	from := len(b.fanout.receiverConnsBuffer)
	for _, l := range to {
		if b.core.Sessions.BySlot[l.slot].State != session.StateOpen { // the session has just ended
			continue
		}
		r := &b.core.Sessions.Receivers[l.slot]
		b.fanout.receiverConnsBuffer = append(b.fanout.receiverConnsBuffer, r.Conn)
		a.maxMessageBytes = min(a.maxMessageBytes, r.MaxMessageBytes)
	}

	b.core.Transcoding.ClearEventCache()
	a.conns = b.fanout.receiverConnsBuffer[from:]
	if len(a.conns) > 0 {
		b.sendEvents(f, sub.realm, &a)
	}
}

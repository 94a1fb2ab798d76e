package sim

import (
	"fmt"
	"math"
	"slices"
	"time"

	"kleeblatt/internal/route"
)

// This file holds the operation log of a historyLoad: what the clients published, had acknowledged,
// cleared and read, and which faults affected those operations. It also derives the partial order
// of events from that log.

const (
	// orderTolerance is how far the clocks that order events may differ between nodes whose wall
	// clocks are correct.
	orderTolerance = int64(50 * time.Millisecond)
	// wallClockTolerance is how far a node's estimate of the median wall clock may be off.
	wallClockTolerance = int64(time.Second)
	// maxRecordDelay is the longest time between sending a PUBLISH and its processing. It allows
	// for a paused node.
	maxRecordDelay = int64(30 * time.Second)
	// An event's stored size is that of its padding, plus an overhead between these bounds.
	minEventOverheadBytes, maxEventOverheadBytes = 40, 130
)

// topicLog is the operation log of one topic.
type topicLog struct {
	index       int
	name        string
	limits      route.TopicLimits
	isSynced    bool            // the history has the option disks=2
	isNeverKept bool            // no reader subscribes with x_keep, so PUBLISHED waits for the history alone
	events      []*historyEvent // in the order of their first attempts
	clears      []*historyClearCall

	lastRetryAt int64 // when a publisher last sent one of the events again
	// doubleLossAt is when a fault last destroyed a copy of the history before the previous loss
	// could be repaired.
	doubleLossAt int64
	// evictedAt is when a node's memory budget last evicted one of the events, and emptiedAt when
	// that last left nothing of the node's copy.
	evictedAt, emptiedAt int64

	topicRedundancy
}

// eventSequence is a sequence of publications whose order the history must preserve: an x_once
// sequence, or one session of a publisher without x_once.
type eventSequence struct {
	name       string
	usesOnce   bool
	lastNumber int
}

// historyEvent is one publication, with all its attempts.
type historyEvent struct {
	topic         *topicLog
	sequence      *eventSequence
	number        int // the position in the sequence
	payloadIndex  int // identifies the event in payloads
	paddingBytes  int
	isOversized   bool    // the event exceeds the history's bytes
	requiredError string  // the error with which every attempt has to fail, or ""
	publicationID float64 // 0 until a client has learned it

	connections                      []*clientConn // one for each attempt up to the acknowledged one
	attemptCount                     int
	firstSentAt, lastSentAt, ackedAt int64

	// orderedAfter is a time such that the history must order the event after all events that were
	// acknowledged before it. It is firstSentAt, unless hasUncertainOrder is set.
	orderedAfter int64
	// hasUncertainOrder is true if an attempt went to a node that may have missed a jump caused by
	// the wrong clock.
	hasUncertainOrder bool
	// clockError is the error of the wrong clock if an attempt went to a node that may have trusted
	// it, and otherwise 0.
	clockError time.Duration

	deliveredAt map[*site]int64 // when a reader on each site last received the event live

	eventCopies  // only with --histories
	eventRecords // only with --disks
}

func (e *historyEvent) recordDelivery(s *site) {
	if e.deliveredAt == nil {
		e.deliveredAt = map[*site]int64{}
	}
	e.deliveredAt[s] = s.world.now
}

func (e *historyEvent) String() string {
	return fmt.Sprintf("event %d (%s/%d in %s)", e.payloadIndex, e.sequence.name, e.number, e.topic.name)
}

func (e *historyEvent) minBytes() int { return e.paddingBytes + minEventOverheadBytes }
func (e *historyEvent) maxBytes() int { return e.paddingBytes + maxEventOverheadBytes }

func (e *historyEvent) wasAckedBefore(at int64) bool { return e.ackedAt != 0 && e.ackedAt < at }

// mayBeCleared reports whether a call of kleeblatt.history.clear may have removed the event.
func (e *historyEvent) mayBeCleared() bool {
	return slices.ContainsFunc(e.topic.clears, func(c *historyClearCall) bool {
		return !c.hasFailed && e.orderedAfter-orderTolerance <= c.endedAt
	})
}

func payloadIndexesOf(events []*historyEvent) (indexes []int) {
	for _, e := range events {
		indexes = append(indexes, e.payloadIndex)
	}
	return indexes
}

// historyClearCall is a call of kleeblatt.history.clear.
type historyClearCall struct {
	sentAt, endedAt         int64 // endedAt is the latest time at which the call may take effect
	wasConfirmed, hasFailed bool
	wasInterrupted          bool // a fault may have kept the clear from reaching every copy
}

// lastClearBefore returns the latest clear that was confirmed before the given time, or nil.
func (t *topicLog) lastClearBefore(at int64) *historyClearCall {
	for _, c := range slices.Backward(t.clears) {
		if c.wasConfirmed && c.endedAt < at {
			return c
		}
	}
	return nil
}

// historyNotice is the notice of a read.
type historyNotice string

const (
	noticeNone        historyNotice = ""
	noticeUnreachable historyNotice = "unreachable"
	noticeEvicted     historyNotice = "evicted"
)

// historyRead is a call of kleeblatt.session.last or wamp.subscription.get_events, and its result.
type historyRead struct {
	topic    *topicLog
	site     *site
	hostName string
	limit    int           // the count passed to kleeblatt.session.last; 0 for get_events
	cursor   *historyEvent // the event passed as after_publication, or nil

	sentAt, receivedAt int64
	returned           []returnedEvent
	notice             historyNotice
	errorURI           string
	hasMore            bool

	readFaults
}

// readFaults describes the injected faults that may have affected a read.
type readFaults struct {
	mayBeIncomplete bool          // a fault or an absent node justifies the notice unreachable
	lastFaultAt     int64         // when the latest fault ended; 0 if there was none
	lastDiskLoadAt  int64         // when a node last started with a disk
	clockWasSkewed  bool          // a clock has been wrong at some time
	clockError      time.Duration // the error of the wrong clock if the reader's node may have trusted it
	// missesHolder is true if a node has the topic that the reader's node has never met, or was
	// told to forget.
	missesHolder bool
	// mayBeLost reports whether faults may have destroyed all copies of an event that the read
	// could reach.
	mayBeLost func(*historyEvent) bool
}

// returnedEvent is an event in the result of a read.
type returnedEvent struct {
	*historyEvent
	timestamp int64 // the event's timestamp in the result, as simulated time
	// isLive is true if the event reached the reader's node during a call of
	// kleeblatt.session.last. That call also returns such events, like the subscription itself,
	// whether or not the history stores them.
	isLive bool
}

func (h *historyRead) String() string {
	call := "get_events"
	if h.limit > 0 {
		call = fmt.Sprintf("last(%d)", h.limit)
	} else if h.cursor != nil {
		call += fmt.Sprint(" after event ", h.cursor.payloadIndex)
	}
	return fmt.Sprintf("%s of %s on %s", call, h.topic.name, h.hostName)
}

func (h *historyRead) payloadIndexes() (indexes []int) {
	for _, e := range h.returned {
		indexes = append(indexes, e.payloadIndex)
	}
	return indexes
}

func (h *historyRead) contains(e *historyEvent) bool {
	return slices.ContainsFunc(h.returned, func(r returnedEvent) bool { return r.historyEvent == e })
}

// eventOrder is the partial order in which a history must have its events. An event precedes
// another if it is earlier in the same sequence, or if it was acknowledged before the other was
// sent. The order of concurrent events is open.
type eventOrder struct {
	clockWasSkewed bool
	missesHolder   bool
}

// mayBeForgotten reports whether the nodes may have lost every trace of an event. They then cannot
// recognize its retries, or a copy of it on an old disk.
func (o eventOrder) mayBeForgotten(e *historyEvent) bool {
	return o.missesHolder || e.topic.doubleLossAt >= e.firstSentAt
}

// mayBeRecordedAgain reports whether the history may have taken a retry of an event for a new one.
func (o eventOrder) mayBeRecordedAgain(e *historyEvent) bool {
	return e.attemptCount > 1 && (o.mayBeForgotten(e) || e.topic.emptiedAt >= e.firstSentAt)
}

// recordedBy returns the latest time at which the history may have given an event its position.
func (o eventOrder) recordedBy(e *historyEvent) int64 {
	switch {
	case o.clockWasSkewed && o.mayBeForgotten(e): // the cluster may also have forgotten that its clock had jumped ahead
		return math.MaxInt64 - wallClockTolerance
	case e.ackedAt == 0 || o.mayBeRecordedAgain(e):
		return max(e.ackedAt, e.lastSentAt+maxRecordDelay)
	}
	return e.ackedAt
}

// eventFrontier is the newest end of a set of events.
type eventFrontier struct {
	eventOrder
	orderedAfter int64
	lastNumbers  map[*eventSequence]int
}

func (o eventOrder) frontierOf(events ...*historyEvent) eventFrontier {
	f := eventFrontier{eventOrder: o, lastNumbers: map[*eventSequence]int{}}
	for _, e := range slices.Backward(events) {
		if !f.follows(e) {
			f.orderedAfter = max(f.orderedAfter, e.orderedAfter)
			f.lastNumbers[e.sequence] = max(f.lastNumbers[e.sequence], e.number)
		}
	}
	return f
}

// follows reports whether one of the set's events must be ordered after e. A late copy that is
// recorded again is newer than the events of its sequence that the history has dropped meanwhile.
func (f *eventFrontier) follows(e *historyEvent) bool {
	hasLateCopy := e.wasAckedBefore(e.lastSentAt) && f.mayBeRecordedAgain(e)
	return f.recordedBy(e)+orderTolerance < f.orderedAfter || (e.number < f.lastNumbers[e.sequence] && !hasLateCopy)
}

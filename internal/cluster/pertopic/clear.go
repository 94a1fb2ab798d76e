package pertopic

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// ErrNoHistory is the error of Clear for a topic that no history with per_topic matches. All its
// other errors are temporary.
var ErrNoHistory = errors.New(
	"the topic has no history with per_topic; check the topic and the history settings of its realm",
)

var (
	errReadsRefused = errors.New("the node has reached its limit of waiting history reads; retry later")
	errNoCapacity   = errors.New(
		"the realm has no share left of the limit of cleared histories, which all realms use together; " +
			"raise limits.history_bytes, or limits.synced_history_bytes for a history with disks, " +
			"or set max_age so that cleared histories expire earlier",
	)
)

// Clear deletes the events of a topic that were published before the call. It deletes them on all
// nodes, including nodes that later restart with an old disk. user is the caller's authid, or "" if
// the caller is anonymous.
//
// The events are deleted by recording a timestamp, Bounds.clearedAt. A first read collects the
// clocks of all nodes, so that timestamp is later than all earlier events. A second read advances
// those clocks to it, so it is earlier than all events that follow. Both reads must therefore be
// complete.
func (h *Histories) Clear(k Key, user string, done func(error)) {
	if _, ok := h.policy.TopicHistories(k.Realm).Entry(k.Topic); !ok {
		done(ErrNoHistory)
		return
	}

	h.readForClear(k, user, done, func(Result) {
		// The responses have advanced the clock to those of the peers. This call advances it to the
		// wall clock too.
		h.clock.nowMicros()
		clearTimestamp := h.clock.timestampAfterObserved(h.host.Now())
		h.readForClear(k, user, done, func(r Result) { h.markCleared(k, clearTimestamp, r.otherHolders, done) })
	})
}

// readForClear reads the topic k from all nodes, even late ones. It calls onSuccess if Clear may
// proceed, and otherwise calls fail with the reason.
func (h *Histories) readForClear(k Key, user string, fail func(error), onSuccess func(Result)) {
	h.reader.read(k, user, true, func(r Result) {
		switch {
		case r.Refused:
			fail(errReadsRefused)
		// A node that has not responded may have events with later timestamps than the clear would
		// get.
		case !r.Complete:
			fail(incompleteReadError(r.AbsentNodes))
		case r.noCapacityToClear:
			h.clearsRefused++
			fail(errNoCapacity)
		default:
			onSuccess(r)
		}
	})
}

func incompleteReadError(absent []string) error {
	if len(absent) == 0 {
		return errors.New("not every node that may have events of the topic has responded; retry later")
	}

	names := make([]string, len(absent))
	for i, name := range absent {
		names[i] = wamp.Quoted(name)
	}
	return fmt.Errorf(
		"absent nodes may have events of the topic (%s); retry when they are back, "+
			"or run kleeblatt forget NODE for those that will not return",
		strings.Join(names, ", "),
	)
}

// markCleared records a clear, and sends it to the replicas and to the other peers that hold a copy
// of the topic.
func (h *Histories) markCleared(k Key, clearTimestamp int64, otherHolders []string, done func(error)) {
	entry, ok := h.policy.TopicHistories(k.Realm).Entry(k.Topic)
	if !ok {
		done(ErrNoHistory)
		return
	}
	if err := h.syncedClearError(entry); err != nil {
		done(err)
		return
	}

	t := h.mergeLocalEvents(k, entry, &dropSummary{Bounds: Bounds{clearedAt: clearTimestamp}}, nil)
	if t.IsRemoved() {
		h.clearsRefused++
		done(errNoCapacity)
		return
	}

	h.nodes.queueLocalChange(t, clearTimestamp)
	for _, peer := range h.nodes.peers {
		// Nothing else sends changes to a holder that is not a replica in this node's view, so its
		// events would stay on its disk.
		if slices.Contains(otherHolders, peer.Name) && !slices.Contains(t.replicas[:], peer) {
			peer.backlogsOf(t).newEventBacklog.add(t, clearTimestamp)
		}
	}

	if t.isSynced() {
		h.syncWaits.clearCount++
		h.syncWaits.awaitDisks(&syncWait{
			topic:           t,
			changeTimestamp: clearTimestamp,
			onConfirmed: func() {
				h.syncWaits.clearCount--
				done(nil)
			},
		})
		return
	}

	h.pendingAcks.awaitConfirmation(pendingAck{
		topic:           t,
		changeTimestamp: clearTimestamp,
		onConfirmed:     func() { done(nil) },
	})
}

// syncedClearError returns why a topic of this configuration entry cannot be cleared on enough
// disks now, or nil.
func (h *Histories) syncedClearError(entry route.TopicHistory) error {
	if cause := h.nodes.missingZoneCause(); entry.Disks == replicaCount && cause != "" {
		return fmt.Errorf("the history has disks=2, and %s; retry later", cause)
	}
	if entry.Disks > 0 && h.syncWaits.clearCount >= maxWaitingClears {
		return errors.New("too many cleared histories are waiting for disks; retry later")
	}
	return nil
}

// lacksCapacityToClear reports whether this node would refuse to store one more cleared log of a
// topic's realm.
func (h *Histories) lacksCapacityToClear(k Key) bool {
	if h.syncsTopic(k) {
		return !h.hasCapacityFor(topicSection{Key: k})
	}
	return !h.store.hasCapacityToClear(k, h.policy.Templated(k.Realm))
}

// WasCleared reports whether this node knows that the topic k was cleared after the given ordering
// timestamp.
func (h *Histories) WasCleared(k Key, stamp int64) bool {
	t := h.store.Get(k)
	return t != nil && stamp < t.bounds().clearedAt
}

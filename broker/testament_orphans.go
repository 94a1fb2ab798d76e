package broker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// The cluster loop passes the testaments of a lost node to worker 0 of one survivor, which
// publishes them like those of its own sessions. The other survivors hold their copies until the
// worker reports what PUBLISHED would: that the replay buffers and histories have a second copy,
// and that the near peers have the events.

// orphanedPublications tracks the orphaned testaments that a worker has published.
type orphanedPublications struct {
	// latest holds the conditions under which all of them have a second copy. Later publications
	// are confirmed after earlier ones, so it also serves a request that only repeats testaments.
	latest pendingAck
	waits  []pendingAck // requestOrCallID is the token to report
}

// onOrphaned handles InOrphanedTestament.
func (t *testaments) onOrphaned(frame string, token uint64) {
	if frame != "" {
		t.publishOrphan(frame)
	}
	if token == 0 {
		return
	}

	wait := t.orphans.latest
	wait.requestOrCallID = token
	wait.nearWait = t.broker.core.Near.Peers.BeginForAll()
	t.orphans.waits = append(t.orphans.waits, wait)
	t.reportPublishedOrphans()
}

func (t *testaments) publishOrphan(frame string) {
	b := t.broker
	f := t.scratchFrame
	if f.Parse(wamp.UnsafeBytes(frame)) != nil || f.Kind != wire.PublishTestament {
		b.core.Stats.BadFrames++
		return
	}

	realm := b.core.Config.Realms.Get(wamp.UnsafeString(f.Realm))
	if realm == nil || !realm.Served() || !session.ValidURI(f.URI, wamp.Exact, realm.StrictURI) ||
		!t.copies.claimPublication(b.core.Now, f.ID) {
		return
	}

	f.Flags |= wire.FlagOrphaned
	f.Filter.Sort()
	t.publish(realm, f, true)

	latest := &t.orphans.latest
	if f.Flags&wire.FlagInReplayBuffer != 0 {
		latest.needsReplica = true
		latest.sequenceNumber = f.Number
	}
	if f.Flags&wire.FlagRecordedInHistory != 0 {
		latest.requiredHistoryConfirmations = b.eventRecovery.ackQueues.historyConfirmationsRequested
	}
}

// reportPublishedOrphans reports the waits that are over, in order.
func (t *testaments) reportPublishedOrphans() {
	o := &t.orphans
	for len(o.waits) > 0 && t.broker.eventRecovery.ackQueues.isAckReady(&o.waits[0]) {
		t.broker.core.NotifyTables(route.Op{Kind: route.OpTestamentsPublished, Session: o.waits[0].requestOrCallID})
		o.waits = o.waits[1:]
	}
}

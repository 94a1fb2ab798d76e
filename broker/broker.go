package broker

import (
	"kleeblatt/broker/history"
	"kleeblatt/internal/session"
)

// Broker routes the publications of one worker, and holds the subscriptions of its sessions.
type Broker struct {
	core  *session.Core
	host  Host
	calls Calls

	subscribers            Local
	subscriptionsByID      subscriptions
	chargedSubscriberCount int // the subscribers that are charged to the budget of the tables
	fanout                 fanoutState

	retainedReplays     retainedReplaySet
	retainedValues      retainedValues
	newestSubscriptions newestState
	presence            presenceRooms
	testaments          testaments
	eventRecovery       recoveryState
	histories           history.Store
	heldGaps            heldGaps
	due                 dueWork

	// subscriptionDropped is bound once, because creating a method value allocates. endingSlot is
	// the session for which it is called.
	subscriptionDropped func(id uint64, last bool)
	endingSlot          uint32

	topicMatchCache matchCache // last, because fields beyond the first 4 KiB cost a nil check
}

// New returns a broker without subscriptions.
func New(core *session.Core, host Host, calls Calls) *Broker {
	b := &Broker{core: core, host: host, calls: calls}
	b.subscriptionDropped = b.onSubscriptionDropped
	b.testaments = testaments{
		bySlot:       map[uint32]*sessionTestaments{},
		broker:       b,
		slots:        &b.core.Sessions,
		limits:       &b.core.Limits,
		scratchFrame: &b.core.Scratch.ReparsedFrame,
	}
	b.presence = presenceRooms{
		broker:             b,
		sessions:           &b.core.Sessions,
		transcoding:        &b.core.Transcoding,
		stats:              &b.core.Stats,
		listBytesPerUpdate: b.core.Limits.QueueSize(maxMemberListBytes / b.core.Config.Count),
	}
	b.newestSubscriptions = newestState{
		broker:      b,
		sessions:    &b.core.Sessions,
		diagnostics: &b.core.Diagnostics,
		stats:       &b.core.Stats,
	}

	b.initEventStore()
	b.core.Near.SetConfirmer(b.eventRecovery.store)
	b.ApplyPolicy()
	b.retainedValues.init(b)
	b.retainedReplays.init(b, &b.core.Quarantine, b.core.Config.OutboxBytes)
	return b
}

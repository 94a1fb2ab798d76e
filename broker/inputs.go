package broker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
)

// OnPresenceUpdate passes the members of a topic, or changes to them, to its subscribers.
func (b *Broker) OnPresenceUpdate(u *route.PresenceUpdate) { b.presence.onUpdate(u) }

// OnPrematureTestament handles a testament that other nodes have published although its session is
// open.
func (b *Broker) OnPrematureTestament(sessionID, id uint64) {
	b.testaments.renewPublicationID(sessionID, id)
}

// OnOrphanedTestament publishes a testament of a session on a lost node.
func (b *Broker) OnOrphanedTestament(element string, token uint64) {
	b.testaments.onOrphaned(element, token)
}

// OnRetainedMissed checks the followers of a topic whose live event they may have missed.
func (b *Broker) OnRetainedMissed(realm, topic string) { b.retainedValues.onMissed(realm, topic) }

// OnTablesSettled handles the report whether the tables have settled, for which corrections wait.
func (b *Broker) OnTablesSettled(isSettled bool) {
	b.retainedValues.corrections.onSettledReport(b.core.Now, isSettled)
}

// OnHistorySynced acknowledges the publications that have reached their disks.
func (b *Broker) OnHistorySynced(tickets string, clock int64) {
	b.eventRecovery.withheldAcks.onSynced(tickets, clock, b.core.Now)
}

// OnEventsLost closes the sessions that rely on every event of subscriptions that have lost some.
func (b *Broker) OnEventsLost(subscriptions []uint64) {
	b.eventRecovery.lossCloses.schedule(b, subscriptions)
}

// OnProposalApplied handles the outcome of a change of the tables that the broker has proposed.
func (b *Broker) OnProposalApplied(p *session.Proposal, id uint64, err string, reached route.Limit) {
	switch p.Op.Kind {
	case route.OpSubscribe:
		b.onSubscribeApplied(p, id, err, reached)
	case route.OpJoinRoom:
		b.presence.onJoinApplied(p, id, err)
	case route.OpSetPresenceState:
		b.presence.onPresenceStateApplied(p, id, err)
	case route.OpAwaitKeptSubscriptionsApplied:
		b.onResumeSubscriptionsKept(&p.WaitingRequests[0])
	case route.OpTestamentDue:
		b.testaments.publishUnlessSuperseded(p.Realm, p.Op)
	case route.OpRetain:
		b.onRetainApplied(p, reached)
	}
}

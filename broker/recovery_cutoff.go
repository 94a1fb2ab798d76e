package broker

import (
	"slices"
	"time"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file serves the clients that arrive from a node which may be cut off.

// peerChecks holds the requests that wait to learn which peers this node reaches.
type peerChecks struct {
	waiting []waitingCheck
}

type waitingCheck struct {
	eventstore.PeerCheck
	then func()
}

func (p *peerChecks) await(b *Broker, c eventstore.PeerCheck, then func()) {
	at := b.eventRecovery.store.CheckEndsAt(b.core.Now, &c)
	if at == 0 {
		then()
		return
	}

	p.waiting = append(p.waiting, waitingCheck{c, then})
	b.core.ScheduleStoreTick(at)
}

func (p *peerChecks) advance(b *Broker) {
	var ended []func()
	p.waiting = slices.DeleteFunc(p.waiting, func(w waitingCheck) bool {
		at := b.eventRecovery.store.CheckEndsAt(b.core.Now, &w.PeerCheck)
		if at == 0 {
			ended = append(ended, w.then)
		} else {
			b.core.ScheduleStoreTick(at)
		}
		return at == 0
	})

	for _, then := range ended {
		then()
	}
}

// HoldUntilPeersChecked makes the messages of a new session wait until this node knows which peers
// it reaches. The client has left a minority, and this node could otherwise route its calls there.
func (b *Broker) HoldUntilPeersChecked(slot uint32) {
	check := b.eventRecovery.store.CheckAllPeers(b.core.Now)
	if b.eventRecovery.store.CheckEndsAt(b.core.Now, &check) == 0 {
		return
	}

	resume := b.host.Suspend(slot, crossing.ForLogin)
	b.eventRecovery.peerChecks.await(b, check, func() {
		if resume() {
			b.host.AdvanceInbox(slot)
		}
	})
}

// OnUnconfirmed implements kleeblatt.session.unconfirmed(stream, receipt).
func (b *Broker) OnUnconfirmed(slot uint32, callID uint64, m *codec.Message) {
	args, _ := codec.ReadPayload(b.core.Sessions.Receivers[slot].Serializer, m.Payload)
	name, hasName := session.StringArgumentAt(args, 0)
	receipt, hasReceipt := session.StringArgumentAt(args, 1)
	if !hasName || !hasReceipt {
		b.calls.FailCall(callID, wamp.ErrInvalidArgument,
			"the arguments must be the stream name of x_once and the latest x_receipt")
		return
	}

	store := b.eventRecovery.store
	scope := b.core.Sessions.BySlot[slot].IdentityScope(false)
	earlier, err := store.EarlierSources(b.core.Now, scope, []byte(name), []byte(receipt))
	if err != nil {
		b.calls.FailCall(callID, wamp.ErrInvalidArgument, err.Error()+"; continue without repeats")
		return
	}

	b.calls.AcceptCall(callID)
	b.eventRecovery.peerChecks.await(b, store.CheckSourcesOf(b.core.Now, earlier), func() {
		pairs := []any{}
		for _, u := range store.UnconfirmedOf(b.core.Now, earlier) {
			pairs = append(pairs, []any{u.UpTo, uint64(time.Duration(u.Age).Milliseconds())})
		}
		b.calls.Reply(callID, pairs)
	})
}

// SessionToken returns the argument of kleeblatt.session.replace that stands for a session.
func (b *Broker) SessionToken(slot uint32) string {
	s := &b.core.Sessions.BySlot[slot]
	return string(b.eventRecovery.store.SignSession(s.Realm.Name, s.ID))
}

// OnReplace implements kleeblatt.session.replace(token).
func (b *Broker) OnReplace(slot uint32, callID uint64, m *codec.Message) {
	args, _ := codec.ReadPayload(b.core.Sessions.Receivers[slot].Serializer, m.Payload)
	token, _ := session.StringArgumentAt(args, 0)
	replaced, ok := b.eventRecovery.store.VerifySession(b.core.Sessions.BySlot[slot].Realm.Name, []byte(token))
	if !ok {
		b.calls.FailCall(callID, wamp.ErrInvalidArgument,
			"the argument is not the token of a session in this realm, or that session's node is unknown")
		return
	}

	b.core.NotifyTables(route.Op{Kind: route.OpSessionReplaced, Session: replaced})
	b.calls.Reply(callID)
	b.core.ChargeTableChange(slot, len(token))
}

package worker

import (
	"slices"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A node that has lost more nodes than it reaches announces that to the clients that can move. They
// search for a node that reaches more, and stay if there is none.

// The clients of a minority spread their logins over loginSpacing for each session of their worker,
// and at most over maxLoginSpread.
const (
	loginSpacing   = time.Millisecond
	maxLoginSpread = 5 * time.Second
)

// acceptsSearch reports whether a HELLO may log in, and otherwise aborts it. The check precedes the
// login, so that a search for a better node costs no authentication.
func (w *Worker) acceptsSearch(slot uint32, h *codec.Hello) bool {
	if h.ReachAbove > uint64(w.core.Peers.Linked.Len()) {
		w.core.RefuseSearch(slot)
		return false
	}

	w.core.Sessions.FollowsReach.Set(slot, h.HasReachAbove)
	w.core.Sessions.LeavesMinority.Set(slot, h.ReachAbove > 0)
	return true
}

// heldSearch is a login that waits while this node redials its lost peers.
type heldSearch struct {
	slot       uint32
	suspension *suspendedSession
	hello      []byte
}

// holdSearch postpones a HELLO. If the client's node is reachable again, the client gets a new notice
// from there meanwhile, and stays.
func (w *Worker) holdSearch(slot uint32, realm *route.Realm, hello []byte) {
	s := &w.core.Sessions.BySlot[slot]
	s.Realm = realm

	x := &suspendedSession{
		conn:             w.core.Sessions.Receivers[slot].Conn,
		isLogin:          true,
		reloadGeneration: w.authorization.reloadRecheck.reloadGeneration,
		chargedTo:        s.PoolOwner(),
	}
	w.callouts.addSuspension(slot, x, crossing.ForLogin)

	if len(w.logins.heldSearches) == 0 {
		w.core.NotifyTables(route.Op{Kind: route.OpRedial})
	}
	w.logins.heldSearches = append(w.logins.heldSearches, heldSearch{slot, x, slices.Clone(hello)})
}

// continueSearches handles InRedialed.
func (w *Worker) continueSearches() {
	searches := w.logins.heldSearches
	w.logins.heldSearches = nil

	input := &w.core.CurrentInput
	for _, s := range searches {
		if !w.callouts.endSuspension(s.slot, s.suspension) {
			continue
		}

		serializer := w.core.Sessions.Receivers[s.slot].Serializer
		if err := input.Parser.Parse(serializer, s.hello, &input.Message); err != nil {
			w.onParseError(s.slot, &input.Message, err)
			continue
		}
		w.onHello(s.slot, &input.Message, nil)
		w.inboxes.advance(s.slot)
	}
}

// afterWelcome prepares a new session for a partition that is in progress.
func (w *Worker) afterWelcome(slot uint32) {
	if w.core.Peers.Minority != 0 {
		w.announceMinority(slot)
	}
	if w.core.Sessions.LeavesMinority.Has(slot) {
		w.broker.HoldUntilPeersChecked(slot)
	}
}

// onMinority handles InMinority.
func (w *Worker) onMinority(reach int) {
	w.core.Peers.Minority = reach
	for slot := range w.core.Sessions.BySlot {
		w.announceMinority(uint32(slot))
	}
}

// announceMinority sends the event of wamp.MinoritySubscriptionID, if the session has requested it.
func (w *Worker) announceMinority(slot uint32) {
	if w.core.Sessions.BySlot[slot].State != session.StateOpen || !w.core.Sessions.FollowsReach.Has(slot) {
		return
	}

	// The notice outlasts the partition. With the earlier number, such nodes would accept each other's
	// clients in a circle.
	reach := w.core.Peers.Minority
	if reach != 0 {
		reach = max(reach, 1+w.core.Peers.Linked.Len())
	}

	spread := min(time.Duration(w.core.Stats.Sessions)*loginSpacing, maxLoginSpread)
	event := w.core.EncodeSessionTopicEvent(slot, wamp.MinoritySubscriptionID,
		uint64(reach), uint64(spread.Milliseconds()), w.broker.SessionToken(slot))
	w.core.SendBytes(slot, event, true)
}

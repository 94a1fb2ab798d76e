package worker

import (
	"bytes"
	"strings"

	"kleeblatt/internal/codec"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// Some client libraries reconnect after a lost connection, but treat GOODBYE and ABORT as final. A draining node closes
// their connections without either message, or every rolling restart would disconnect their users for good.

// DrainClose selects the clients that a draining worker disconnects without GOODBYE or ABORT.
type DrainClose uint8

const (
	DrainCloseNone  DrainClose = iota
	DrainCloseKnown            // the libraries in finalGoodbye outside strict realms, and clients that have not sent HELLO
	DrainCloseAll
)

// autobahnFeatures is the feature list of autobahn-js 0.9, which its later versions and thruway.js extend.
const autobahnFeatures = `caller.caller_identification caller.progressive_call_results
	callee.caller_identification callee.pattern_based_registration callee.shared_registration
	callee.progressive_call_results callee.registration_revocation
	publisher.publisher_identification publisher.subscriber_blackwhite_listing publisher.publisher_exclusion
	subscriber.publisher_identification subscriber.pattern_based_subscription subscriber.subscription_revocation `

// finalGoodbye lists the libraries that do not reconnect after GOODBYE. Each is recognised by the prefix of its agent,
// in any case, or, if it sends none, by its exact feature list.
var finalGoodbye = [...]struct {
	agent    string
	features codec.FeatureSum
}{
	{agent: "Wampy.js"},
	{agent: "Jawampa"},
	{features: sumOf(autobahnFeatures)}, // autobahn-js 0.9
	{features: sumOf(autobahnFeatures + "caller.call_canceling")},                       // autobahn-js 18 to 26
	{features: sumOf(autobahnFeatures + "caller.call_canceling callee.call_canceling")}, // thruway.js 2
}

func sumOf(features string) (sum codec.FeatureSum) {
	for f := range strings.FieldsSeq(features) {
		role, name, _ := strings.Cut(f, ".")
		sum.Add(role, []byte(name))
	}
	return sum
}

// applies reports whether the client that sent this HELLO is to be disconnected without GOODBYE.
func (d DrainClose) applies(realm *route.Realm, h *codec.Hello) bool {
	if d != DrainCloseKnown || realm.Strict {
		return d == DrainCloseAll
	}
	for _, library := range finalGoodbye {
		n := len(library.agent)
		if n == 0 && library.features == h.Features || n > 0 && len(h.Agent) >= n && bytes.EqualFold(h.Agent[:n], []byte(library.agent)) {
			return true
		}
	}
	return false
}

// postponed holds the sessions whose close has to wait until the node's other clients have left.
type postponed struct {
	on       bool
	sessions []stayer
}

// postpone reports whether the close of a session without calls has to wait. The session gets no new calls meanwhile.
func (w *Worker) postpone(slot uint32) bool {
	r := &w.slots.receivers[slot]
	if !w.drain.postponed.on || !r.noGoodbye {
		return false
	}
	w.narrow(slot, func(q *quota) { q.Calls = 0 })
	w.drain.postponed.sessions = append(w.drain.postponed.sessions, stayer{slot: slot, conn: r.conn})
	return true
}

// Postponed returns the number of sessions that a drain has postponed, including those that have left since.
func (w *Worker) Postponed() int { return len(w.drain.postponed.sessions) }

func (w *Worker) onPostpone(on bool) {
	waiting := w.drain.postponed.sessions
	w.drain.postponed = postponed{on: on}
	for _, x := range waiting {
		if w.slots.sessions[x.slot].state == stateOpen && w.slots.receivers[x.slot].conn == x.conn {
			w.dismiss(x.slot)
		}
	}
}

// sayShutdown ends a session, or the attempt to open one, because the node is shutting down.
func (w *Worker) sayShutdown(slot uint32) {
	switch r := &w.slots.receivers[slot]; {
	case r.noGoodbye:
		w.because(End{Cause: EndRouter, Reason: wamp.CloseSystemShutdown})
		w.terminate(slot, stateClosing)
		w.emit(Effect{Kind: FxClose, Conn: r.conn, GoingAway: true})
	case w.slots.sessions[slot].state == stateOpening:
		w.abort(slot, wamp.CloseSystemShutdown, "this router is shutting down")
	default:
		w.goodbye(slot, wamp.CloseSystemShutdown, stateGoodbye)
		w.awaitGoodbye(slot)
	}
}

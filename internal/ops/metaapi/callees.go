package metaapi

import (
	"encoding/json"
	"maps"
	"time"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// Only a callee's own worker knows whether the callee is skipped, and how many of its handlers have
// outlived their calls. kleeblatt.cluster.explain collects that from the callees' nodes.

// explainPeerTimeout is how long explain waits for a peer. It then omits the peer's subscribers and
// the state of its callees.
const explainPeerTimeout = 500 * time.Millisecond

// calleeStateQuery is the body of wire.RequestCalleeStates.
type calleeStateQuery struct {
	Realm     string `json:"realm"`
	Procedure string `json:"procedure"`
}

// calleeStates is the response to wire.RequestCalleeStates, by session id. It omits zero states.
type calleeStates = map[uint64]tables.CalleeState

// registrationFor returns the registration that would get a call, or nil.
func (s *Service) registrationFor(q calleeStateQuery) *procedures.Registration {
	realm := s.config.Realms.Get(q.Realm)
	if realm == nil {
		return nil
	}
	return realm.Cell.Load().Dealer.Match(wamp.UnsafeBytes(q.Procedure))
}

// mayHaveState reports whether a callee can have a state other than the zero value.
func mayHaveState(c *procedures.Callee) bool {
	return c.Concurrency > 0 || c.Invoke == wamp.RoundRobin || c.Invoke == wamp.Random
}

// gatherCalleeStates adds the states of a procedure's callees to states, and then calls done.
func (s *Service) gatherCalleeStates(q calleeStateQuery, states calleeStates, done func()) {
	hasCallees := map[route.NodeSlot]bool{}
	if r := s.registrationFor(q); r != nil {
		for i := range r.Callees {
			if c := &r.Callees[i]; mayHaveState(c) {
				hasCallees[route.NodeSlot(c.Node)] = true
			}
		}
	}
	if len(hasCallees) == 0 {
		done()
		return
	}

	join := machine.NewCompletionGroup(done)
	join.Add()
	s.serveCalleeStates("", q, func(local calleeStates) {
		maps.Copy(states, local)
		join.Done()
	})

	body, _ := json.Marshal(q)
	request := peer.Request{
		Kind:    wire.RequestCalleeStates,
		Body:    body,
		To:      func(p peer.Info) bool { return hasCallees[p.Slot] },
		Timeout: explainPeerTimeout,
	}
	request.Gather(s.cluster, func(response []byte) {
		var remote calleeStates
		if json.Unmarshal(response, &remote) == nil {
			maps.Copy(states, remote)
		}
	}, func(bool) { join.Done() })
}

// serveCalleeStates responds with the states of this node's callees of a procedure.
func (s *Service) serveCalleeStates(_ string, q calleeStateQuery, respond func(calleeStates)) {
	r := s.registrationFor(q)
	if r == nil {
		respond(nil)
		return
	}

	sessionsByWorker := make([][]uint64, len(s.executors))
	for i := range r.Callees {
		if c := &r.Callees[i]; c.Node == 0 && mayHaveState(c) {
			owner := session.IndexOfSessionOwner(c.Session, len(s.executors))
			sessionsByWorker[owner] = append(sessionsByWorker[owner], c.Session)
		}
	}

	states := calleeStates{}
	join := machine.NewCompletionGroup(func() { respond(states) })
	for i, sessions := range sessionsByWorker {
		if len(sessions) == 0 {
			continue
		}
		e := s.executors[i]
		join.Add()
		e.RunLater(func() {
			found := calleeStatesOnWorker(e.Worker(), sessions, r.ID)
			e.RunOnClusterLoopAfterProposals(func() {
				maps.Copy(states, found)
				join.Done()
			})
		})
	}
	join.Done()
}

func calleeStatesOnWorker(w *worker.Worker, sessions []uint64, registration uint64) calleeStates {
	states := calleeStates{}
	for _, id := range sessions {
		abandoned, isSkipped := w.CalleeState(id, registration)
		if abandoned > 0 || isSkipped {
			states[id] = tables.CalleeState{Abandoned: abandoned, Skipped: isSkipped}
		}
	}
	return states
}

package dealer

import (
	"slices"

	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// calleePicker selects a callee that a call has not tried, and prefers those on healthy nodes.
type calleePicker struct {
	peers *session.PeerStates

	// The state that the filters use while a callee is being selected.
	triedCallees []uint64 // the callees that have refused the call
	// the index in the tried callees that isUntried compares first, to avoid searching the whole
	// list
	nextTriedIndex                                                   int
	untriedCalleeFilter, preferredCalleeFilter, punctualCalleeFilter func(*procedures.Callee) bool
}

// init stores the methods that filter callees in fields, because creating a method value for
// each call would allocate.
func (p *calleePicker) init(peers *session.PeerStates) {
	p.peers = peers
	p.untriedCalleeFilter = p.isUntried
	p.preferredCalleeFilter = p.isReachableAndUntried
	p.punctualCalleeFilter = p.isPunctualAndUntried
}

// pickPunctualCallee selects an untried callee on a reachable node that is not late. It returns nil
// if there is none, or if no node is late.
func (p *calleePicker) pickPunctualCallee(
	r *procedures.Registration,
	random uint64,
	tried []uint64,
) *procedures.Callee {
	if p.peers.LateNodes.Empty() {
		return nil
	}

	p.triedCallees = tried
	p.nextTriedIndex = 0
	if r.Invoke == wamp.Random { // Pick would give all calls of a late callee to its successor
		return r.PickByKey(random, p.punctualCalleeFilter)
	}
	return r.Pick(random, p.punctualCalleeFilter)
}

// pickUntriedCallee selects a callee that has not been tried. It selects one on an unreachable node
// only if there is no other.
func (p *calleePicker) pickUntriedCallee(r *procedures.Registration, random uint64, tried []uint64) *procedures.Callee {
	p.triedCallees = tried
	p.nextTriedIndex = 0
	if c := r.Pick(random, p.preferredCalleeFilter); c != nil {
		return c
	}
	// Only unreachable callees are left. If the chosen node is still unreachable, its link reports
	// that at once.
	return r.Pick(random, p.untriedCalleeFilter)
}

// pickRandomUntriedCallee selects a reachable callee that has not been tried, or returns nil. It
// prefers nodes that are not late. It does not advance the rotation: while all callees fail,
// several steps per call would send all calls to the same few callees.
func (p *calleePicker) pickRandomUntriedCallee(
	r *procedures.Registration,
	random uint64,
	tried []uint64,
) *procedures.Callee {
	p.triedCallees = tried
	p.nextTriedIndex = 0
	if c := r.PickByKey(random, p.punctualCalleeFilter); c != nil {
		return c
	}
	return r.PickByKey(random, p.preferredCalleeFilter)
}

func (p *calleePicker) isUntried(c *procedures.Callee) bool {
	// Most policies visit the callees in the order in which they were tried.
	if p.nextTriedIndex < len(p.triedCallees) && p.triedCallees[p.nextTriedIndex] == c.Session {
		p.nextTriedIndex++
		return false
	}
	return !slices.Contains(p.triedCallees, c.Session)
}

func (p *calleePicker) isReachableAndUntried(c *procedures.Callee) bool {
	return p.peers.IsReachable(c.Node) && p.isUntried(c)
}

func (p *calleePicker) isPunctualAndUntried(c *procedures.Callee) bool {
	return !p.peers.LateNodes.Has(c.Node) && p.isReachableAndUntried(c)
}

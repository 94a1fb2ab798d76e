package strangers

import (
	"slices"
	"time"

	"kleeblatt/internal/cluster/peer"
)

const (
	// decisionTimeout is how long an exposed node waits for its authorizers, and thus how long it
	// delays the holder.
	decisionTimeout = int64(3 * time.Second)
	// separationTolerance is how long a peer may continue to relay after its link has gone down.
	// Beyond that, it may have forgotten this node, and counts as a stranger.
	separationTolerance = int64(5 * time.Second)
	// exposureRetention is the age beyond which every position gets a gap notice anyway.
	exposureRetention = int64(10 * time.Minute)
	// ExposureTolerance is the precision of Exposure.Until.
	ExposureTolerance = int64(time.Second)
	// maxContacts bounds the remembered processes and names. Those that were lost first are
	// dropped.
	maxContacts = 2048
)

// Host is the cluster loop.
type Host interface {
	peer.Set
	Now() int64
	// Nonce identifies this node's current incarnation.
	Nonce() uint64
	// PositionIssuer returns this node's id in the positions that it issues.
	PositionIssuer() uint64
	// Quarantine makes a peer that serves clients authorize them again before it delivers further
	// data from this node.
	Quarantine(name string)
	// Reauthorize sends a gap notice to the realm's kept subscriptions, and rechecks all of its
	// sessions. It calls started when every session's recheck has begun, and allDecided if they all
	// succeed.
	Reauthorize(realm string, started, allDecided func())
	// EndUndecidedSessions ends the realm's sessions whose recheck is incomplete.
	EndUndecidedSessions(realm string, done func())
	// DistrustPositions makes a resume from the positions that the exposures cover report a gap.
	DistrustPositions(realm string, exposures []Exposure)
}

// stage is the progress of an exposed node. Peers distinguish only whether it is safe.
type stage uint8

const (
	safe stage = iota
	startingRechecks
	awaitingDecisions
	endingSessions
)

// contact is a process, or a name, that this node has been linked with.
type contact struct {
	metAt  int64
	lostAt int64 // when the link went down, or 0
	// isUnchecked is true if this node was already serving when they met, and no report has named
	// the process since.
	isUnchecked bool
}

// Guard is one node's side of the protocol.
type Guard struct {
	host         Host
	servingSince int64               // 0 until the node serves clients
	contacts     map[string]*contact // by ProcessID and NameID, including this node's own
	linked       map[string]*contact // the processes whose links are up, by name

	hasReport   bool
	holderPeers []uint64 // report.peers of the latest report
	suspects    []uint64 // report.suspects of the latest report
	realms      map[string]*realmState

	announcement *announcement // nil unless this node holds the lease
}

// realmState is the state for one realm's database. The nodes of a cluster may relay for different
// realms.
type realmState struct {
	name      string
	stamps    map[string]uint64 // the Holder.Stamp of each process in the latest report
	exposures []Exposure

	stage    stage
	round    int // counts the exposures, so that the callbacks of an earlier one have no effect
	deadline int64
}

// NewGuard returns the guard of a node that has not joined yet.
func NewGuard(host Host) *Guard {
	return &Guard{
		host:     host,
		contacts: map[string]*contact{},
		linked:   map[string]*contact{},
		realms:   map[string]*realmState{},
	}
}

// Now returns the time of the cluster loop.
func (g *Guard) Now() int64 { return g.host.Now() }

// Process returns this node's ProcessID.
func (g *Guard) Process() string { return ProcessID(g.host.Nonce()) }

// Knows reports whether a process is this one, or has been its peer.
func (g *Guard) Knows(process string) bool { return g.contacts[process] != nil }

// SetServing records that the node begins to serve clients.
func (g *Guard) SetServing() { g.servingSince = max(g.host.Now(), 1) }

// LinkUp must be called before a new connection to a peer carries data.
func (g *Guard) LinkUp(name string, nonce uint64) {
	process := ProcessID(nonce)
	isUnlisted := g.hasReport && g.servingSince != 0 && !slices.Contains(g.holderPeers, nonce)
	if (!g.Knows(process) && isUnlisted) || slices.Contains(g.suspects, nonce) {
		g.host.Quarantine(name)
	}

	g.LinkDown(name) // an earlier process may have had the name
	g.linked[name] = g.meet(process)
	g.meet(NameID(name))
}

// LinkDown records that a peer's link has gone down.
func (g *Guard) LinkDown(name string) {
	if c := g.linked[name]; c != nil {
		c.lostAt = max(g.host.Now(), 1)
		g.contacts[NameID(name)].lostAt = c.lostAt
		delete(g.linked, name)
	}
}

func (g *Guard) meet(id string) *contact {
	c := g.contacts[id]
	if c == nil {
		g.trimContacts()
		c = &contact{metAt: g.host.Now(), isUnchecked: g.servingSince != 0}
		g.contacts[id] = c
	}
	c.lostAt = 0
	return c
}

func (g *Guard) trimContacts() {
	if len(g.contacts) < maxContacts {
		return
	}

	earliest := g.host.Now()
	for _, c := range g.contacts {
		if c.lostAt != 0 {
			earliest = min(earliest, c.lostAt)
		}
	}

	for id, c := range g.contacts {
		if c.lostAt != 0 && c.lostAt == earliest {
			delete(g.contacts, id)
		}
	}
}

// ServeReport handles wire.RequestRelayReport.
func (g *Guard) ServeReport(_ string, body []byte, respond func([]byte, bool)) {
	r, ok := parseReport(body, g.host.Now())
	if !ok {
		respond(nil, false)
		return
	}

	s := g.applyReport(&r)
	own := slices.DeleteFunc(slices.Clone(s.exposures), func(e Exposure) bool { return !g.isOwn(e) })
	respond((&response{s.stage, own}).encode(g.host.Now()), true)
}

func (g *Guard) isOwn(e Exposure) bool { return e.Node == g.host.PositionIssuer() }

func (g *Guard) realm(name string) *realmState {
	if g.realms[name] == nil {
		g.realms[name] = &realmState{name: name}
	}
	return g.realms[name]
}

func (g *Guard) applyReport(r *report) *realmState {
	g.hasReport = true
	g.holderPeers = r.peers
	g.quarantineSuspects(r.suspects)

	s := g.realm(r.realm)
	news := append(s.unseen(r.earlier), Holder{Process: r.sender, BeganAt: r.beganAt, WorkedAt: g.host.Now()})
	if slices.ContainsFunc(news, g.isExposedBy) {
		g.reauthorize(s)
	}

	for _, h := range news {
		if c := g.contacts[h.Process]; c != nil {
			c.isUnchecked = false
		}
	}

	s.stamps = make(map[string]uint64, len(r.earlier))
	for _, h := range r.earlier {
		s.stamps[h.Process] = h.Stamp
	}

	// The node ignores its own exposure, because each round trip would make it appear later.
	g.addExposures(s, slices.DeleteFunc(r.exposures, g.isOwn)...)
	g.enforceDeadline(s)
	return s
}

// quarantineSuspects notifies the new suspects, because this node may store the holder's events and
// replay them.
func (g *Guard) quarantineSuspects(suspects []uint64) {
	for p := range g.host.PeerInfos {
		if slices.Contains(suspects, p.Incarnation.Nonce) && !slices.Contains(g.suspects, p.Incarnation.Nonce) {
			g.host.Quarantine(p.Name)
		}
	}
	g.suspects = slices.Clone(suspects)
}

// unseen returns the holders that have worked since the last report.
func (s *realmState) unseen(holders []Holder) []Holder {
	return slices.DeleteFunc(slices.Clone(holders), func(h Holder) bool { return s.stamps[h.Process] == h.Stamp })
}

func (g *Guard) isExposedBy(h Holder) bool {
	switch c := g.contacts[h.Process]; {
	case g.servingSince == 0 || h.WorkedAt < g.servingSince:
		return false
	case c == nil, c.isUnchecked && h.BeganAt < c.metAt:
		return true
	default:
		return c.lostAt != 0 && h.WorkedAt > c.lostAt+separationTolerance
	}
}

func (g *Guard) reauthorize(s *realmState) {
	s.round++
	s.stage = startingRechecks
	s.deadline = g.host.Now() + decisionTimeout
	g.addExposures(s, Exposure{g.host.PositionIssuer(), g.host.Now()})

	started := s.transition(awaitingDecisions)
	g.host.Reauthorize(s.name, func() {
		// A busy worker may have issued positions until now.
		g.addExposures(s, Exposure{g.host.PositionIssuer(), g.host.Now()})
		started()
	}, s.transition(safe))
}

func (g *Guard) enforceDeadline(s *realmState) {
	if s.stage == awaitingDecisions && g.host.Now() >= s.deadline {
		s.stage = endingSessions
		g.host.EndUndecidedSessions(s.name, s.transition(safe))
	}
}

// transition returns a callback that moves the current round to a stage, unless that round has
// ended by then.
func (s *realmState) transition(to stage) func() {
	round := s.round
	return func() {
		if s.round == round && s.stage != safe {
			s.stage = to
		}
	}
}

// addExposures merges exposures, and drops the expired ones.
func (g *Guard) addExposures(s *realmState, added ...Exposure) {
	hasExpired := func(e Exposure) bool { return g.host.Now()-e.Until > exposureRetention }
	s.exposures = slices.DeleteFunc(s.exposures, hasExpired)

	hasChanged := false
	for _, e := range added {
		i := slices.IndexFunc(s.exposures, func(x Exposure) bool { return x.Node == e.Node })
		switch {
		case hasExpired(e):
			continue
		case i < 0:
			s.exposures = append(s.exposures[max(len(s.exposures)+1-maxListLength, 0):], e)
			hasChanged = true
		case e.Until > s.exposures[i].Until+ExposureTolerance/2:
			s.exposures[i] = e
			hasChanged = true
		}
	}

	if !hasChanged {
		return
	}
	g.host.DistrustPositions(s.name, s.exposures)
	if g.announcement != nil {
		g.announcement.revision++
	}
}

package swim

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/serf/serf"
)

// consumeSerfEvents converts serf's events into Events. It never blocks, because serf holds its own
// locks while it sends. After serf has shut down, which closes serfDone, it consumes the remaining
// events and returns, so that no serf goroutine stays blocked.
func (s *Swim) consumeSerfEvents(serfDone <-chan struct{}) {
	for {
		select {
		case e := <-s.serfEvents:
			s.handleSerfEvent(e)
		case <-serfDone:
			for {
				select {
				case e := <-s.serfEvents:
					s.handleSerfEvent(e)
				default:
					return
				}
			}
		}
	}
}

func (s *Swim) handleSerfEvent(e serf.Event) {
	switch e := e.(type) {
	case serf.MemberEvent:
		for i := range e.Members {
			s.handleMemberEvent(e.Type, &e.Members[i])
		}
	case serf.UserEvent:
		s.handleUserEvent(e)
	}
}

func (s *Swim) handleUserEvent(e serf.UserEvent) {
	name, incarnation, version, err := parseVersionAnnouncement(e.Payload)
	if err != nil || name == s.cfg.Name {
		return
	}

	switch e.Name {
	case tableVersionEventName:
		s.mailbox.put(Event{Kind: EvHead, Name: name, Incarnation: incarnation, Version: version})
	case departureEventName:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.recordDeparture(departure{name, incarnation})
	}
}

func (s *Swim) handleMemberEvent(kind serf.EventType, sm *serf.Member) {
	if sm.Name == s.cfg.Name {
		return
	}
	switch kind {
	case serf.EventMemberJoin, serf.EventMemberUpdate:
		s.onMemberAlive(sm)
	case serf.EventMemberLeave:
		s.onMemberGone(sm.Name, true)
	case serf.EventMemberFailed:
		s.onMemberGone(sm.Name, false)
	}
}

// onMemberAlive handles serf's report that a member is alive. After a member restarts, gossip about
// its earlier incarnation can still circulate, and serf may briefly report that one again. An
// incarnation older than the known one is therefore accepted only after it has responded to a
// probe.
func (s *Swim) onMemberAlive(sm *serf.Member) {
	t, err := parseTags(sm.Tags)
	if err != nil || !ValidName(sm.Name) {
		return // mergeDelegate has already rejected this member
	}

	s.mu.Lock()
	m := s.members[sm.Name]
	if m == nil {
		s.evictFailedMember()
		m = &member{respondedAt: s.lastResponseOf(sm.Name)}
		s.members[sm.Name] = m
	}

	updated := member{
		tags:             t,
		addr:             addrPort(sm.Addr, sm.Port),
		isAlive:          true,
		recentlyReturned: m.recentlyReturned,
		respondedAt:      m.respondedAt,
	}

	delete(s.displacements, updated.addr)
	delete(s.foreignClusterAddrs, updated.addr)

	if t.Incarnation.Less(m.tags.Incarnation) {
		m.unconfirmedIncarnation = &updated
		s.mu.Unlock()
		return
	}

	before := *m
	*m = updated
	if before.isAlive && before.tags.Incarnation == t.Incarnation && before.addr == m.addr {
		m.introduction = before.introduction
	}
	if known := before.tags.Incarnation != (Incarnation{}); known &&
		(!before.isAlive || before.tags.Incarnation != t.Incarnation) {
		m.recentlyReturned = true
	}
	updated = *m

	s.removeReplaced(sm.Name, m)

	// Queue the events before releasing the lock. rejoinLoop reports EvJoined as soon as it sees a
	// live member. If EvJoined came before these events, the node would start serving clients
	// without knowing any member.
	if before.isAlive && before.tags.Incarnation != updated.tags.Incarnation {
		s.mailbox.put(before.toEvent(sm.Name, false, false))
	}
	if !before.isAlive || before.tags != updated.tags || before.addr != updated.addr {
		s.mailbox.put(updated.toEvent(sm.Name, true, false))
	}
	s.mu.Unlock()

	signalChannel(s.rejoinSignal)
	signalChannel(s.introduceSignal)
	signalChannel(s.saveAddrsSignal)
}

// allMembersReported reports whether an EvMember has been queued for every member that serf
// considers alive. serf's events lag behind its member list.
func (s *Swim) allMembersReported() bool {
	members := s.serf.Members()
	s.mu.Lock()
	defer s.mu.Unlock()
	return !slices.ContainsFunc(members, func(sm serf.Member) bool {
		_, err := parseTags(sm.Tags)
		isValidLivePeer := err == nil && isAliveInSerf(sm) && sm.Name != s.cfg.Name && ValidName(sm.Name)
		return isValidLivePeer && s.members[sm.Name] == nil
	})
}

// confirmOlderIncarnation handles a probe response from the given incarnation of the member m. If
// that incarnation is m.unconfirmedIncarnation, which gossip reported although a newer one was
// known, it now becomes m's current incarnation. The caller must hold s.mu.
func (s *Swim) confirmOlderIncarnation(name string, m *member, incarnation Incarnation) {
	if m.unconfirmedIncarnation == nil || m.unconfirmedIncarnation.tags.Incarnation != incarnation {
		return
	}

	before := *m
	*m = *before.unconfirmedIncarnation
	m.recentlyReturned = true

	if before.isAlive {
		s.mailbox.put(before.toEvent(name, false, false))
	}
	s.mailbox.put(m.toEvent(name, true, false))
	signalChannel(s.rejoinSignal)
}

// confirmOlderIncarnationsOverTCP asks the members with an unconfirmed incarnation for their own
// record, because without UDP no probe response names an incarnation.
func (s *Swim) confirmOlderIncarnationsOverTCP() {
	var checks sync.WaitGroup
	s.mu.Lock()
	for name, m := range s.members {
		if older := m.unconfirmedIncarnation; older != nil {
			checks.Go(func() { s.confirmOverTCP(name, older.addr) })
		}
	}
	s.mu.Unlock()

	checks.Wait()
}

func (s *Swim) confirmOverTCP(name string, addr netip.AddrPort) {
	if !s.respondsOverTCP(name, addr) {
		return
	}
	list, _ := s.readMemberList(addr)

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range list {
		if m := s.members[name]; m != nil && p.name == name {
			s.confirmOlderIncarnation(name, m, p.tags.Incarnation)
		}
	}
}

func (s *Swim) onMemberGone(name string, hasLeftInSerf bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	m := s.members[name]
	if m == nil {
		return
	}

	m.unconfirmedIncarnation = nil
	if left := s.hasLeft(name, m, hasLeftInSerf); m.isAlive || left {
		s.markMemberGone(name, m, left)
	}
}

// markMemberGone records and reports that a member has failed or left. The caller must hold s.mu.
func (s *Swim) markMemberGone(name string, m *member, left bool) {
	m.isAlive = false
	m.lostAt = time.Now()
	s.memberLostSinceAttempt = true
	gone := *m

	s.dropContactResultsOf(m)
	if left {
		delete(s.members, name) // a member that left gracefully is not contacted again
		s.removeSavedAddr(m.addr)
	}

	s.applyTombstone(name)
	s.removeIfReplaced(m)
	s.mailbox.put(gone.toEvent(name, false, left))

	signalChannel(s.rejoinSignal)
	if left {
		signalChannel(s.saveAddrsNowSignal)
	} else {
		signalChannel(s.saveAddrsSignal)
	}
}

// maxFailedMembers limits the number of failed members that the node continues to contact. Without
// it, a cluster whose nodes get new names at every start would retry dead names forever.
const maxFailedMembers = 256

// evictFailedMember deletes the member that failed first if maxFailedMembers is reached, because it
// is the least likely to return. The caller must hold s.mu.
func (s *Swim) evictFailedMember() {
	earliestFailedName := ""
	count := 0
	for name, m := range s.members {
		if !m.isAlive {
			if count == 0 || m.lostAt.Before(s.members[earliestFailedName].lostAt) {
				earliestFailedName = name
			}
			count++
		}
	}

	if count >= maxFailedMembers {
		delete(s.members, earliestFailedName)
	}
}

func (m *member) toEvent(name string, alive, left bool) Event {
	return Event{
		Kind:        EvMember,
		Name:        name,
		Alive:       alive,
		Left:        left,
		Incarnation: m.tags.Incarnation,
		Proto:       m.tags.Proto,
		Addr:        m.addr.String(),
		LinkAddr:    linkAddr(m.tags.LinkAddr, m.addr.Addr().String()),
		LinkUnix:    m.tags.LinkUnix,
		Tables:      m.tags.Tables,
		Directory:   m.tags.Directory,
		Traits:      m.tags.Traits,
		Zone:        m.tags.Zone,
	}
}

// aliveCount returns the number of other members that are alive. The caller must hold s.mu.
func (s *Swim) aliveCount() int {
	c := 0
	for _, m := range s.members {
		if m.isAlive {
			c++
		}
	}
	return c
}

func addrPort(ip net.IP, port uint16) netip.AddrPort {
	a, _ := netip.AddrFromSlice(ip)
	return netip.AddrPortFrom(a.Unmap(), port)
}

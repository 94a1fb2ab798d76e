package swim

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// A node of another cluster can take over the address of a crashed member. If it has the same name
// and key, it responds to that member's probes, and looks like a restart. An exchange of member
// lists changes both sides, so a node first reads the other's list without sending its own.

var errReusedAddr = errors.New("a node of another cluster has its address")

// checkOccupant returns an error if this node must not exchange member lists with the process at
// the target's address, or cannot reach it.
func (s *Swim) checkOccupant(t joinTarget) error {
	s.mu.Lock()
	hasJoined := s.localTags.hasJoined
	expected := s.processAt(t.addr)
	s.mu.Unlock()

	// A starting node trusts its seeds. It checks another address if it knows whom to expect there.
	isTrusted := t.isSeed || expected.tags.origin == noOrigin
	if !hasJoined && isTrusted {
		return nil
	}

	list, err := s.readMemberList(t.addr)
	if err != nil {
		return err
	}

	s.mu.Lock()
	isUnrelated := len(list) > 0 && s.isUnrelated(list)
	contested, _ := s.contestedNames(list)
	s.mu.Unlock()

	hasMemberMoved := t.name != "" && expected.name == "" && !t.isSeed // since the target was chosen
	isOnlyReported := t.isLiveMember && expected.name == ""
	switch {
	case !isUnrelated:
		s.endDisplacement(t.addr)
		return nil
	case !hasJoined, hasMemberMoved:
		return errReusedAddr
	case expected.name != "" && s.isAnyKnownProcessRunning(contested):
		// The other cluster's processes are not pinged, because a firewall may hide them.
		s.markDisplaced(expected, list, contested)
		return errReusedAddr
	case isOnlyReported && s.isAnyKnownProcessRunning(contested):
		// The report was probably meant for the previous owner of this node's address. The lists
		// need not show that owner, so an exchange could take this for an ordinary name conflict.
		return errContestedNames
	case s.wasRecentlyDisplacedBy(t.addr, list):
		return errReusedAddr
	case s.prefersOtherSeeds(list):
		s.inviteLater(t)
		return errPrefersSeeds
	}

	s.endDisplacement(t.addr)
	return nil
}

// processAt returns the member that has addr or had it in an earlier run, or the zero value. The
// caller must hold s.mu.
func (s *Swim) processAt(addr netip.AddrPort) listedProcess {
	for name, m := range s.members {
		if m.addr == addr {
			return listedProcess{name: name, tags: m.tags, addr: addr, isAlive: m.isAlive}
		}
	}

	for _, saved := range s.savedAddrs {
		if saved.addr == addr {
			return listedProcess{name: saved.name, tags: tags{origin: saved.origin}, addr: addr}
		}
	}
	return listedProcess{}
}

// contestedNames returns the names that are alive both here and in an unrelated list, at different
// addresses. It also counts the names that have the same address on both sides. The caller must
// hold s.mu.
func (s *Swim) contestedNames(list []listedProcess) (contested []nameConflict, reusedAddrs int) {
	for _, p := range list {
		c := nameConflict{name: p.name, reportedProcess: conflictingProcess{tags: p.tags, addr: p.addr}}
		known := &member{addr: s.advertisedAddr, isAlive: true}
		if p.name != s.cfg.Name {
			known = s.members[p.name]
			if known == nil {
				continue
			}
			c.knownAddr = known.addr
		}

		if p.addr == known.addr {
			reusedAddrs++
		} else if p.isAlive && known.isAlive {
			contested = append(contested, c)
		}
	}
	return contested, reusedAddrs
}

// isAnyKnownProcessRunning reports whether the local cluster's process in one of the conflicts is
// running, and is not just a record whose failure has yet to be detected.
func (s *Swim) isAnyKnownProcessRunning(conflicts []nameConflict) bool {
	if slices.ContainsFunc(conflicts, nameConflict.involvesLocalNode) {
		return true
	}

	responses := make([]bool, min(len(conflicts), maxPingedConflicts))
	var pings sync.WaitGroup
	for i, c := range conflicts[:len(responses)] {
		pings.Go(func() { responses[i] = s.respondsToPing(c.name, c.knownAddr) })
	}
	pings.Wait()

	return slices.Contains(responses, true)
}

// displacement records that a node of another cluster has a member's address. No gossip is sent
// there, so the member fails its probes. The node keeps reading the member list at that address,
// because the member may return to it.
type displacement struct {
	origins     []origin  // the origins of the other cluster
	contestedAt time.Time // when a name was last found to be in use in both clusters
}

// markDisplaced records and reports that the cluster in list has the address of the member p.
func (s *Swim) markDisplaced(p listedProcess, list []listedProcess, contested []nameConflict) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.processAt(p.addr).tags != p.tags {
		return // the member has returned meanwhile
	}

	if _, isKnown := s.displacements[p.addr]; !isKnown {
		text := fmt.Sprintf("the address %s of node %s now belongs to another cluster, which also has a node "+
			"named %s. Both clusters keep running: give each its own cluster_key or --cluster-key-file. "+
			"If they should be one cluster, stop one of the two nodes with that name",
			p.addr, p.name, contested[0].name)
		s.mailbox.put(Event{Kind: EvRefused, Addr: p.addr.String(), Text: text})
	}

	maps.DeleteFunc(s.displacements, func(addr netip.AddrPort, _ displacement) bool {
		return s.processAt(addr).name == ""
	})

	for _, c := range contested {
		s.recordTwins(c, true)
	}

	d := displacement{contestedAt: time.Now()}
	for _, other := range list {
		d.origins = append(d.origins, other.tags.origin)
	}
	s.displacements[p.addr] = d
}

// wasRecentlyDisplacedBy reports whether list is that of a cluster that was found at addr
// within foreignClusterTTL. The clusters must not merge just because the only node whose name they
// share is restarting.
func (s *Swim) wasRecentlyDisplacedBy(addr netip.AddrPort, list []listedProcess) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	d := s.displacements[addr]
	if time.Since(d.contestedAt) >= foreignClusterTTL {
		return false
	}
	return slices.ContainsFunc(list, func(p listedProcess) bool {
		return slices.Contains(d.origins, p.tags.origin)
	})
}

func (s *Swim) endDisplacement(addr netip.AddrPort) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.displacements, addr)
}

// isDisplacedAt reports whether addr was the address of this member, and another cluster has it.
func (s *Swim) isDisplacedAt(name, addr string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	m := s.members[name]
	if m == nil {
		return false
	}
	_, isDisplaced := s.displacements[m.addr]
	return isDisplaced && m.addr.String() == addr
}

// isRunning reports whether the process p, or a restart of it in the same cluster, responds at its
// address. A ping alone shows only that some node there has the name.
func (s *Swim) isRunning(name string, p conflictingProcess) bool {
	if !s.respondsToPing(name, p.addr) {
		return false
	}

	list, err := s.readMemberList(p.addr)
	if err != nil || len(list) == 0 || p.tags.origin == noOrigin {
		return true
	}
	return slices.ContainsFunc(list, func(listed listedProcess) bool {
		return listed.tags.origin == p.tags.origin || listed.tags.initialIncarnation == p.tags.initialIncarnation
	})
}

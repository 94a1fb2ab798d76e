package swim

import (
	"errors"
	"hash/fnv"
	"slices"
	"strings"
)

// A starting node at a member's address is either that member without its data directory, or a node
// of another cluster. Only its seeds can tell, and they may be slow. The members therefore invite
// it only just before it would run alone. Members with the same seeds need not wait, because those
// seeds cannot lead to another cluster.

// invitationTime is the last part of Config.AloneAfter, in which any cluster may invite a starting
// node. It allows for returnedMemberRetryDelay and two connections to a distant region.
const invitationTime = streamTimeout

var errPrefersSeeds = errors.New("it has just started, and tries its own seeds first")

// seedDigest is a hash of the addresses to which a node's seeds resolve.
type seedDigest uint32

// unknownSeeds is the digest of seeds that have not resolved. It matches no digest.
const unknownSeeds seedDigest = 0

func digestSeeds(lookup SeedLookup) seedDigest {
	if lookup.HasFailed || len(lookup.Addrs) == 0 {
		return unknownSeeds
	}

	var addrs []string
	for _, a := range lookup.Addrs {
		addrs = append(addrs, a.Addr)
	}
	slices.Sort(addrs)

	h := fnv.New32a()
	h.Write([]byte(strings.Join(addrs, " ")))
	return seedDigest(h.Sum32())
}

// prefersOtherSeeds reports whether list has only starting nodes, and one of them waits for seeds
// that may lead to another cluster.
func (s *Swim) prefersOtherSeeds(list []listedProcess) bool {
	if slices.ContainsFunc(list, func(p listedProcess) bool { return p.tags.hasJoined }) {
		return false
	}

	s.mu.Lock()
	own := digestSeeds(s.lastLookup)
	s.mu.Unlock()

	return slices.ContainsFunc(list, func(p listedProcess) bool {
		hasSameSeeds := own != unknownSeeds && p.tags.preferredSeeds == own
		return p.tags.prefersSeeds && !hasSameSeeds
	})
}

// updateSeedPreference advertises the seeds for which the node still waits after an attempt to
// join. The caller must hold s.mu.
func (s *Swim) updateSeedPreference() {
	if s.localTags.hasJoined {
		s.localTags.prefersSeeds = false
	}
	if s.localTags.prefersSeeds {
		s.localTags.preferredSeeds = digestSeeds(s.lastLookup)
	}
}

// endSeedPreference lets any cluster invite this node shortly before it would run alone.
func (s *Swim) endSeedPreference() {
	// The seeds get the first attempt even if AloneAfter is shorter than invitationTime.
	if !sleep(max(s.cfg.AloneAfter-invitationTime, s.cfg.AloneAfter/3), s.ctx.Done()) {
		return
	}

	s.mu.Lock()
	s.localTags.prefersSeeds = false
	s.mu.Unlock()
	signalChannel(s.announceSignal)
}

// inviteLater schedules another attempt to contact a starting node. rejoinLoop could miss its
// invitationTime, because it also waits for silent addresses.
func (s *Swim) inviteLater(t joinTarget) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pendingInvitations[t.addr] {
		return
	}

	s.pendingInvitations[t.addr] = true
	delay := addJitter(returnedMemberRetryDelay(s.aliveCount()))
	s.backgroundGoroutines.Go(func() {
		if !sleep(delay, s.ctx.Done()) || s.lostNameConflict.Load() {
			return
		}

		s.mu.Lock()
		delete(s.pendingInvitations, t.addr)
		s.mu.Unlock()
		s.exchangeMemberLists(t)
	})
}

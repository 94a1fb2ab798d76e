package eventstore

import "strings"

// evictionStepDivisor sets how much is evicted from the largest realm before the realms are
// compared again: 1/evictionStepDivisor of its share.
const evictionStepDivisor = 32

// realmMemoryShare is one realm's part of a memory budget that evicts entries when it is full.
type realmMemoryShare[T any] struct {
	realm      string
	usedAmount int
	index      int // the share's index in realmMemoryShares.list
	items      T
}

// realmMemoryShares divides a memory budget among the realms, so that evictions hit the realm that
// holds the most. The caller charges a realm by adding to realmMemoryShare.usedAmount. The zero
// value is empty.
type realmMemoryShares[T any] struct {
	byRealm          map[string]*realmMemoryShare[T]
	list             []*realmMemoryShare[T]
	evictionTarget   *realmMemoryShare[T]
	remainingToEvict int // the amount that evictionTarget has yet to release
}

// shareOfRealm returns the share of a realm, and creates it if necessary. The caller must add to
// the usedAmount of a new share, because only releaseAmount removes a share.
func (s *realmMemoryShares[T]) shareOfRealm(realm string) *realmMemoryShare[T] {
	x := s.byRealm[realm]
	if x == nil {
		if s.byRealm == nil {
			s.byRealm = map[string]*realmMemoryShare[T]{}
		}
		x = &realmMemoryShare[T]{realm: strings.Clone(realm), index: len(s.list)}
		s.byRealm[x.realm] = x
		s.list = append(s.list, x)
	}
	return x
}

// releaseAmount subtracts from a share, and removes the share when nothing is left.
func (s *realmMemoryShares[T]) releaseAmount(x *realmMemoryShare[T], amount int) {
	x.usedAmount -= amount
	if x == s.evictionTarget {
		s.remainingToEvict -= amount
	}
	if x.usedAmount > 0 {
		return
	}

	last := len(s.list) - 1
	s.list[last].index = x.index
	s.list[x.index] = s.list[last]
	s.list[last] = nil
	s.list = s.list[:last]
	delete(s.byRealm, x.realm)

	if last == 0 {
		*s = realmMemoryShares[T]{} // free the map, because Go maps do not shrink
	}
}

// shareToEvictFrom returns the share to evict from next. There must be at least one share.
func (s *realmMemoryShares[T]) shareToEvictFrom() *realmMemoryShare[T] {
	if s.remainingToEvict > 0 {
		return s.evictionTarget
	}

	s.evictionTarget = s.list[0]
	for _, x := range s.list {
		if x.usedAmount > s.evictionTarget.usedAmount {
			s.evictionTarget = x
		}
	}

	s.remainingToEvict = max(s.evictionTarget.usedAmount/evictionStepDivisor, 1)
	return s.evictionTarget
}

package eventstore

import "strings"

// victimTurn is the denominator of the part that the largest realm gives up before the realms are compared again.
const victimTurn = 32

// share is what one realm holds of a pool that evicts.
type share[T any] struct {
	realm string
	held  int
	index int // in shares.all
	items T
}

// shares divides a pool among the realms, so that the one that holds most pays for an eviction. A charge is a plain
// addition to share.held. The zero value is empty.
type shares[T any] struct {
	byRealm map[string]*share[T]
	all     []*share[T]
	victim  *share[T]
	turn    int // what victim has yet to release
}

// of returns the share of a realm. The caller has to charge a new one.
func (s *shares[T]) of(realm string) *share[T] {
	x := s.byRealm[realm]
	if x == nil {
		if s.byRealm == nil {
			s.byRealm = map[string]*share[T]{}
		}
		x = &share[T]{realm: strings.Clone(realm), index: len(s.all)}
		s.byRealm[x.realm] = x
		s.all = append(s.all, x)
	}
	return x
}

// release subtracts from a share, and removes the share when nothing is left.
func (s *shares[T]) release(x *share[T], amount int) {
	x.held -= amount
	if x == s.victim {
		s.turn -= amount
	}
	if x.held > 0 {
		return
	}
	last := len(s.all) - 1
	s.all[last].index = x.index
	s.all[x.index] = s.all[last]
	s.all[last] = nil
	s.all = s.all[:last]
	delete(s.byRealm, x.realm)
	if last == 0 {
		*s = shares[T]{} // a map never shrinks
	}
}

// largest returns the share that pays next. The pool must not be empty.
func (s *shares[T]) largest() *share[T] {
	if s.turn > 0 {
		return s.victim
	}
	s.victim = s.all[0]
	for _, x := range s.all {
		if x.held > s.victim.held {
			s.victim = x
		}
	}
	s.turn = max(s.victim.held/victimTurn, 1)
	return s.victim
}

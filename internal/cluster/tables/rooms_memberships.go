package tables

import (
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

// Every node stores every membership of the cluster, and most rooms are small. A room is therefore
// one slice of elements, which are searched by hash and parsed on demand. Only a large room has an
// index.

// maxMembershipsWithoutIndex is the size of the largest room without an index.
const maxMembershipsWithoutIndex = 128

// membershipSearchField selects the field of wire.Member by which memberships are searched.
type membershipSearchField uint8

const (
	searchBySession membershipSearchField = iota
	searchByUser
	searchByClient
	numMembershipSearchFields
)

// storedMembership is the compact, encoded form of a membership. It takes 40 bytes.
type storedMembership struct {
	element           string
	gracePeriod       *memberGracePeriod // the membership's grace period; nil while its session is connected
	searchFieldHashes [numMembershipSearchFields]uint32
	node              route.NodeSlot
	isLocal           bool
}

// membership is a parsed copy of a storedMembership. Its strings share the element's memory.
type membership struct {
	storedMembership
	wire.Member
}

func (s *storedMembership) isInGracePeriod() bool { return s.gracePeriod != nil }

func (s *storedMembership) parse() membership {
	m, _ := wire.ParseMember(s.element) // cannot fail, because the element was parsed before it was stored
	return membership{*s, m}
}

// membershipStore holds the memberships of one room, at most one per session. Their order is
// deterministic.
type membershipStore struct {
	memberships []storedMembership
	// maps each hash to the positions of its memberships in the slice above; nil in a small room
	index map[membershipHash][]int32
}

type membershipHash struct {
	searchField uint32 // a membershipSearchField, widened to avoid padding, which would make the map slower
	hash        uint32
}

// hashText returns the FNV-1a hash of s. Callers compare the strings themselves after a hash
// matches.
func hashText(s string) uint32 {
	h := uint32(2166136261)
	for i := range len(s) {
		h = (h ^ uint32(s[i])) * 16777619
	}
	return h
}

func hashSession(id uint64) uint32 { return uint32(id ^ id>>32) }

// forEachWithHash calls yield with the index of each membership that has the hash, until it returns
// false. yield must not add or remove memberships.
func (s *membershipStore) forEachWithHash(key membershipSearchField, hash uint32, yield func(index int) bool) {
	if s.index == nil {
		for i := range s.memberships {
			if s.memberships[i].searchFieldHashes[key] == hash && !yield(i) {
				return
			}
		}
		return
	}

	for _, i := range s.index[membershipHash{uint32(key), hash}] {
		if !yield(int(i)) {
			return
		}
	}
}

// indexOf returns the index of a session's membership, or -1.
func (s *membershipStore) indexOf(session uint64) int {
	found := -1
	s.forEachWithHash(searchBySession, hashSession(session), func(i int) bool {
		if s.memberships[i].parse().Session == session {
			found = i
		}
		return found < 0
	})
	return found
}

// findBySession returns the membership of a session, or nil.
func (s *membershipStore) findBySession(session uint64) *membership {
	if i := s.indexOf(session); i >= 0 {
		return new(s.memberships[i].parse())
	}
	return nil
}

// forEachOfUser calls yield with each membership of a user, until it returns false. yield must not
// add or remove memberships.
func (s *membershipStore) forEachOfUser(authID string, yield func(membership) bool) {
	s.forEachWithHash(searchByUser, hashText(authID), func(i int) bool {
		m := s.memberships[i].parse()
		return m.AuthID != authID || yield(m)
	})
}

// findByClient returns the memberships that have this Member.ClientTokenHash. There are several
// only while a client moves to a new session.
func (s *membershipStore) findByClient(client string) (found []membership) {
	if client == "" {
		return nil
	}
	s.forEachWithHash(searchByClient, hashText(client), func(i int) bool {
		if m := s.memberships[i].parse(); m.ClientTokenHash == client {
			found = append(found, m)
		}
		return true
	})
	return found
}

// add stores a membership of a session that has none.
func (s *membershipStore) add(m *membership) {
	m.searchFieldHashes = [numMembershipSearchFields]uint32{
		hashSession(m.Session), hashText(m.AuthID), hashText(m.ClientTokenHash),
	}
	// Sessions without a client token would all share one hash and form a long list in the index.
	if m.ClientTokenHash == "" {
		m.searchFieldHashes[searchByClient] = m.searchFieldHashes[searchBySession]
	}

	if n := len(s.memberships); n == cap(s.memberships) {
		s.reallocate(n + n/4 + 1)
	}
	s.memberships = append(s.memberships, m.storedMembership)

	switch {
	case s.index != nil:
		s.addToIndex(len(s.memberships) - 1)
	case len(s.memberships) > maxMembershipsWithoutIndex:
		s.buildIndex()
	}
}

// remove deletes the membership at an index, and moves the last one there.
func (s *membershipStore) remove(index int) {
	last := len(s.memberships) - 1
	if s.index != nil {
		s.removeFromIndex(index)
		if index != last {
			s.moveInIndex(last, index)
		}
	}

	s.memberships[index] = s.memberships[last]
	s.memberships[last] = storedMembership{}
	s.memberships = s.memberships[:last]

	if last < cap(s.memberships)/2-1 {
		s.reallocate(last + last/4)
		s.buildIndex() // rebuilt to release memory, because a map never shrinks
	}
}

// reallocate moves the memberships to a new array of about the given capacity. This wastes less
// memory than letting append double the array.
func (s *membershipStore) reallocate(capacity int) {
	s.memberships = append(slices.Grow([]storedMembership(nil), capacity), s.memberships...)
}

func (s *membershipStore) buildIndex() {
	s.index = nil
	if len(s.memberships) <= maxMembershipsWithoutIndex {
		return
	}
	s.index = make(map[membershipHash][]int32, int(numMembershipSearchFields)*len(s.memberships))
	for i := range s.memberships {
		s.addToIndex(i)
	}
}

func (s *membershipStore) addToIndex(index int) {
	for key, hash := range s.memberships[index].searchFieldHashes {
		k := membershipHash{uint32(key), hash}
		s.index[k] = append(s.index[k], int32(index))
	}
}

func (s *membershipStore) moveInIndex(from, to int) {
	for key, hash := range s.memberships[from].searchFieldHashes {
		indexes := s.index[membershipHash{uint32(key), hash}]
		indexes[slices.Index(indexes, int32(from))] = int32(to)
	}
}

func (s *membershipStore) removeFromIndex(index int) {
	for key, hash := range s.memberships[index].searchFieldHashes {
		k := membershipHash{uint32(key), hash}
		indexes := s.index[k]
		last := len(indexes) - 1
		if last == 0 {
			delete(s.index, k)
			continue
		}
		indexes[slices.Index(indexes, int32(index))] = indexes[last]
		s.index[k] = indexes[:last]
	}
}

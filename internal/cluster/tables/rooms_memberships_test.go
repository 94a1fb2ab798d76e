package tables

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

// The room grows beyond maxMembershipsWithoutIndex and empties again, with sessions, users and
// clients whose hashes collide.
func TestMembershipStoreAgreesWithAList(t *testing.T) {
	names := []string{"", "costarring", "liquid", "declinate", "macallums"}
	if hashText(names[1]) != hashText(names[2]) || hashSession(1<<32) != hashSession(1) {
		t.Fatal("the hashes do not collide")
	}
	for i := range 20 {
		names = append(names, fmt.Sprint(i))
	}
	rnd := rand.New(rand.NewPCG(1, 1))
	var s membershipStore
	var list []wire.Member
	check := func(detail string, found []membership, want func(wire.Member) bool) {
		t.Helper()
		var got, expected []uint64
		for _, m := range found {
			got = append(got, m.Session)
		}
		for _, m := range list {
			if want(m) {
				expected = append(expected, m.Session)
			}
		}
		slices.Sort(got)
		slices.Sort(expected)
		if !slices.Equal(got, expected) {
			t.Fatalf("by %s among %d members: got %v, want %v", detail, len(list), got, expected)
		}
	}
	step := func(grow bool) {
		x := wire.Member{Session: rnd.Uint64N(20)<<32 + rnd.Uint64N(50) + 1, State: route.EmptyPresenceState}
		x.AuthID = names[rnd.IntN(len(names))]
		x.ClientTokenHash = names[rnd.IntN(len(names))]
		switch {
		case grow && s.findBySession(x.Session) == nil:
			s.add(new((&storedMembership{element: x.Encode()}).parse()))
			list = append(list, x)
		case !grow && len(list) > 0:
			i := rnd.IntN(len(list))
			x = list[i]
			s.remove(s.indexOf(x.Session))
			list = slices.Delete(list, i, i+1)
		}
		var found []membership
		if m := s.findBySession(x.Session); m != nil {
			found = append(found, *m)
		}
		check("session", found, func(m wire.Member) bool { return m.Session == x.Session })
		found = nil
		s.forEachOfUser(x.AuthID, func(m membership) bool {
			found = append(found, m)
			return true
		})
		check("user", found, func(m wire.Member) bool { return m.AuthID == x.AuthID })
		check("client", s.findByClient(x.ClientTokenHash), func(m wire.Member) bool {
			return m.ClientTokenHash == x.ClientTokenHash && x.ClientTokenHash != ""
		})
	}
	for range 2 {
		for len(list) < 3*maxMembershipsWithoutIndex {
			step(rnd.IntN(4) != 0)
		}
		for len(list) > 0 {
			step(rnd.IntN(4) == 0)
		}
		if s.index != nil || cap(s.memberships) > 4 {
			t.Fatalf("the empty room has %d index entries and a capacity of %d", len(s.index), cap(s.memberships))
		}
	}
}

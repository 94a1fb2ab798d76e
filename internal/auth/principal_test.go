package auth

import (
	"math/rand/v2"
	"strings"
	"testing"
)

// Anonymous sessions get an authrole, an authmethod, an authprovider and a unique authid (HND-13,
// AUT-07).
func TestAnonymous(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	seen := map[string]bool{}
	letters := map[rune]int{}
	for range 10_000 {
		p := Anonymous(r.Uint64N(1 << 53))
		if p.AuthRole != RoleAnonymous || p.AuthMethod != MethodAnonymous || p.AuthProvider != ProviderStatic {
			t.Fatalf("incomplete: %+v", p)
		}
		if len(p.AuthID) != authIDLen || seen[p.AuthID] {
			t.Fatalf("id %q is short or not new", p.AuthID)
		}
		seen[p.AuthID] = true
		for _, c := range p.AuthID {
			letters[c]++
		}
	}
	if len(letters) != len(authIDAlphabet) {
		t.Errorf("%d letters are in use, want %d", len(letters), len(authIDAlphabet))
	}
	for c, n := range letters {
		// 5000 expected, standard deviation 70
		if !strings.ContainsRune(authIDAlphabet, c) || n < 4000 || n > 6000 {
			t.Errorf("letter %q occurred %d times", c, n)
		}
	}
}

// Nodes of different releases derive the earlier names of each other's clients.
func TestAnonymousIDIsStable(t *testing.T) {
	if got, want := Anonymous(4711).AuthID, "nv3469qbvrgzrg8z"; got != want {
		t.Errorf("session 4711 has the authid %s, want %s", got, want)
	}
}

package revocation

import "testing"

func TestRechecksHaveTheirOwnLimit(t *testing.T) {
	s := NewSet(nil)
	add := func(k Key) error {
		_, err := s.Add(Entry{k, 1, 10}, 1, false)
		return err
	}
	for i := range uint64(MaxRechecksPerRealm + 1) {
		if err := add(NewRecheckKey("a", "bob", 1, i)); (err != nil) != (i == MaxRechecksPerRealm) {
			t.Fatalf("recheck %d: %v", i, err)
		}
	}
	for _, k := range []Key{{"a", User, "ann"}, NewRecheckKey("b", "bob", 1, 0)} {
		if err := add(k); err != nil {
			t.Errorf("adding %v failed, although only the rechecks of realm a are full: %v", k, err)
		}
	}
	if s.RevocationCount() != 1 || s.Snapshot().Revoked("a", "bob", "", 0) {
		t.Error("a recheck counts as a revocation")
	}
	s.Expire(10, func(string) int64 { return 100 })
	if s.Len() != 1 {
		t.Errorf("%d entries follow the token lifetime, want only the revocation", s.Len())
	}
}

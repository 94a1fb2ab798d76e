package revocation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func noRetention(string) int64 { return 0 }

func mustMerge(t testing.TB, s *Set, entries ...Entry) {
	t.Helper()
	for _, e := range entries {
		if _, err := s.Merge(e, 0); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSetsConvergeInAnyOrder(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		var entries []Entry
		want := map[Key]Entry{}
		for range 200 {
			at := random.Int64N(100)
			e := Entry{
				Key{fmt.Sprint("r", random.IntN(3)), Kind(1 + random.IntN(3)), fmt.Sprint(random.IntN(8))}, at,
				at + 1 + random.Int64N(100),
			}
			entries = append(entries, e)
			want[e.Key] = Entry{e.Key, max(e.At, want[e.Key].At), max(e.Until, want[e.Key].Until)}
		}
		a := NewSet(nil)
		b := NewSet(nil)
		stored := NewSet(nil)
		mustMerge(t, a, entries...)
		entries = append(entries, entries[:50]...)
		random.Shuffle(len(entries), func(i, j int) { entries[i], entries[j] = entries[j], entries[i] })
		mustMerge(t, b, entries...)

		var encoded []byte
		for e := range a.All() {
			encoded = AppendEntry(encoded, e)
			if e != want[e.Key] {
				t.Fatalf("seed %d: got %v, want %v", seed, e, want[e.Key])
			}
		}
		decoded, err := ParseEntries(encoded)
		mustMerge(t, stored, decoded...)
		if err != nil || a.Len() != len(want) {
			t.Fatalf("seed %d: %d of %d entries, %v", seed, a.Len(), len(want), err)
		}
		for _, now := range []int64{0, 100, 150, 200} {
			for _, s := range []*Set{a, b, stored} {
				s.Expire(now, noRetention)
				all := slices.Collect(s.All())
				if s.Digest() != a.Digest() || !slices.Equal(all, slices.Collect(a.All())) ||
					slices.ContainsFunc(all, func(e Entry) bool { return e.Until <= now }) {
					t.Fatalf("seed %d: the sets differ at %d, or have expired entries", seed, now)
				}
			}
		}
		if a.Len() != 0 || a.Digest() != 0 || a.Snapshot() != nil {
			t.Fatalf("seed %d: %d entries are left", seed, a.Len())
		}
	}
}

func TestSnapshotDoesNotChange(t *testing.T) {
	s := NewSet(nil)
	joe := Key{"r", User, "joe"}
	mustMerge(t, s, Entry{joe, 10, 20})
	first := s.Snapshot()
	mustMerge(t, s, Entry{joe, 15, 25})
	second := s.Snapshot()
	s.Expire(25, noRetention)
	got := [...]bool{
		first.Revoked("r", "joe", "", 10), first.Revoked("r", "joe", "", 15), second.Revoked("r", "joe", "", 15),
		s.Snapshot().Revoked("r", "joe", "", 1),
	}
	if got != [...]bool{true, false, true, false} {
		t.Errorf("after a merge and an expiry, the snapshots report revoked=%v, want [true false true false]", got)
	}
}

// There are no tombstones, so a peer with a slow clock must not bring an entry back.
func TestExpiredEntryIsNotMerged(t *testing.T) {
	s := NewSet(nil)
	if changed, err := s.Merge(Entry{Key{"r", User, "joe"}, 10, 20}, 20); changed || err != nil || s.Len() != 0 {
		t.Errorf("merging an expired entry gave changed=%v (error %v), want the set to stay empty", changed, err)
	}
}

func TestLongerLifetimeExtendsEntries(t *testing.T) {
	s := NewSet(nil)
	joe := Key{"r", User, "joe"}
	mustMerge(t, s, Entry{joe, 10, 20})
	longer := func(string) int64 { return 50 }
	s.Expire(20, longer)
	if e, _ := s.Get(joe); e.Until != 60 {
		t.Errorf("with a longer lifetime, the entry is %+v, want it extended until 60", e)
	}
	s.Expire(60, longer)
	if s.Len() != 0 {
		t.Error("it never expires")
	}
}

func TestLimits(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, c := range []struct {
		realm string
		want  error
	}{{"r", ErrRealmFull}, {strings.Repeat("r", 1000), ErrNodeFull}} {
		s := NewSet(nil)
		entry := func(i int) Entry { return Entry{Key{c.realm, Token, fmt.Sprint(i)}, 1, 2} }
		var err error
		for i := 0; err == nil && i <= MaxPerRealm; i++ {
			_, err = s.Add(entry(i), 0, true)
		}
		if !errors.Is(err, c.want) {
			t.Fatalf("got %v after %d entries, want %v", err, s.Len(), c.want)
		}
		if changed, err := s.Add(Entry{entry(0).Key, 2, 3}, 0, true); !changed {
			t.Errorf("a known key cannot be revoked again: %v", err)
		}
		if changed, err := s.Merge(entry(-1), 0); !changed {
			t.Errorf("the other side of a partition cannot be merged: %v", err)
		}
		if _, err := s.Add(Entry{Key{"other", User, "joe"}, 1, 2}, 0, true); err != nil {
			t.Errorf("a full realm affects another one: %v", err)
		}
	}
}

// The encoding is sent between versions, so it must not change.
func TestEncoding(t *testing.T) {
	e := Entry{Key{"r", User, "joe"}, 1000, 2000}
	const fields = "\x01\xa1r\xa3joe\xd1\x03\xe8\xd1\x07\xd0"
	if got := string(AppendEntry(nil, e)); got != "\x95"+fields {
		t.Errorf("the entry is encoded as %q, want %q", got, "\x95"+fields)
	}
	got, err := ParseEntries([]byte("\x96" + fields + "\xa5later" + "\x95\x09" + fields[1:]))
	if unknown := (Entry{Key{"r", 9, "joe"}, 1000, 2000}); err != nil || !slices.Equal(got, []Entry{e, unknown}) ||
		unknown.Covers(1) {
		t.Errorf("a later field and a later kind: %v, %v", got, err)
	}
}

func FuzzParseEntries(f *testing.F) {
	f.Add(AppendEntry(AppendEntry(nil, Entry{Key{"r", User, "joe"}, 1, 2}),
		Entry{Key{"r", Token, "a"}, 1 << 41, 1 << 42}))
	f.Add([]byte("\x94\x01\xa0\xa0\x00\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		entries, _ := ParseEntries(b)
		var encoded []byte
		for _, e := range entries {
			encoded = AppendEntry(encoded, e)
		}
		if again, err := ParseEntries(encoded); err != nil || !slices.Equal(again, entries) {
			t.Errorf("%v became %v, %v", entries, again, err)
		}
	})
}

// BenchmarkRevoke is the cost of one revocation for the cluster loop, in a full realm.
func BenchmarkRevoke(b *testing.B) {
	s := NewSet(nil)
	for i := range MaxPerRealm {
		mustMerge(b, s, Entry{Key{"r", Token, fmt.Sprint(i)}, 1, 2})
	}
	for at := int64(2); b.Loop(); at++ {
		mustMerge(b, s, Entry{Key{"r", Token, "1"}, at, at})
		s.Snapshot()
	}
}

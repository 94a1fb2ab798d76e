package crdt

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"

	"pgregory.net/rapid"
)

var testIncarnation = Incarnation{5, 77}

func contents(p *Part) map[string]uint64 {
	m := map[string]uint64{}
	for _, e := range p.Entries() {
		m[e.Element] = e.Counter
	}
	return m
}

type failer interface {
	Helper()
	Fatalf(format string, args ...any)
}

// check verifies the invariants of a Part, using only its entries.
func check(t failer, p *Part) {
	t.Helper()

	var sum Hash
	for i, e := range p.Entries() {
		h, _ := entryHash(p.incarnation, e.Counter, e.Element, nil)
		sum = sum.plus(h)

		at, found := p.entries.find(e.Element)
		if !found {
			t.Fatalf("entry %v (%+v) is missing from the index", i, e)
		}
		if at != uint32(i) {
			t.Fatalf("the index finds %+v at position %v, want %v", e, at, i)
		}
		if e.Counter == 0 || e.Counter > p.version {
			t.Fatalf("entry %v is %+v, want a counter from 1 to %v", i, e, p.version)
		}
	}

	indexed := 0
	for b := range p.entries.length {
		for link := p.entries.slotAt(b).bucketHead(); link != 0; link = p.entries.slotAt(link - 1).nextInBucket() {
			indexed++
		}
	}
	if indexed != p.Len() {
		t.Fatalf("the index has %v entries, want %v", indexed, p.Len())
	}
	if sum != p.hash {
		t.Fatalf("the part has the hash %v, but its entries add up to %v", p.hash, sum)
	}

	if p.log.len() > LogOpsMax {
		t.Fatalf("the log has %v operations, want at most %v", p.log.len(), LogOpsMax)
	}
	if p.log.totalBytes > LogBytesMax {
		t.Fatalf("the log has %v bytes, want at most %v", p.log.totalBytes, LogBytesMax)
	}
	if uint64(p.log.len()) > p.version {
		t.Fatalf("the log has %v operations, but the version is only %v", p.log.len(), p.version)
	}
}

// TestPartIsORSet checks that a Part and its replicas behave like an OR-Set with one writer.
func TestPartIsORSet(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		own := NewPart(testIncarnation)
		far := NewPart(testIncarnation)
		var twin, farTwin ORSet

		for range rapid.IntRange(0, 60).Draw(t, "steps") {
			e := rapid.SampledFrom([]string{"", "a", "b", "c", "d"}).Draw(t, "element")
			switch rapid.IntRange(0, 3).Draw(t, "what") {
			case 0, 1:
				added, err := own.Add(e)
				if err != nil {
					t.Fatalf("adding %q failed: %v", e, err)
				}
				if added == twin.Contains(e) {
					t.Fatalf("adding %q returned %v, want %v", e, added, !added)
				}
				if added {
					twin.Add(testIncarnation, e)
				}
			case 2:
				removed := own.Remove(e)
				if removed != twin.Contains(e) {
					t.Fatalf("removing %q returned %v, want %v", e, removed, !removed)
				}
				twin.Remove(e)
			case 3:
				pull(t, far, own, rapid.IntRange(1, 64).Draw(t, "bytes"))
				farTwin.Merge(&twin)
			}

			if got := slices.Sorted(maps.Keys(contents(own))); !slices.Equal(got, twin.Elements()) {
				t.Fatalf("the part has %q, want %q as in the OR-Set", got, twin.Elements())
			}
			if got := slices.Sorted(maps.Keys(contents(far))); !slices.Equal(got, farTwin.Elements()) {
				t.Fatalf("the replica has %q, want %q as in the OR-Set", got, farTwin.Elements())
			}
			check(t, own)
			check(t, far)
		}

		pull(t, far, own, math.MaxInt)
		if far.Hash() != own.Hash() {
			t.Fatalf("the updated replica has the hash %v, want %v", far.Hash(), own.Hash())
		}
		if far.Version() != own.Version() {
			t.Fatalf("the updated replica has version %v, want %v", far.Version(), own.Version())
		}
		if !maps.Equal(contents(far), contents(own)) {
			t.Fatalf("the updated replica holds %v, want %v", contents(far), contents(own))
		}
	})
}

// pull updates to with encoded deltas of from, and checks that the reported changes turn the old
// set into the new one.
func pull(t *rapid.T, to, from *Part, maxBytes int) {
	set := map[string]bool{}
	for _, e := range to.Entries() {
		set[e.Element] = true
	}

	for {
		back := min(to.Version(), uint64(rapid.IntRange(0, 3).Draw(t, "overlap")))
		delta, ok := from.Delta(to.Version()-back, maxBytes)
		if !ok || delta.To() <= to.Version() {
			delta, ok = from.Delta(to.Version(), maxBytes)
		}
		if !ok {
			break
		}

		read, rest, err := ReadDelta(AppendDelta(nil, &delta))
		if err != nil {
			t.Fatalf("decoding the delta %+v failed: %v", delta, err)
		}
		if len(rest) != 0 {
			t.Fatalf("decoding a delta left %v bytes, want none", len(rest))
		}
		if read.Incarnation != delta.Incarnation {
			t.Fatalf("the decoded delta has the incarnation %v, want %v", read.Incarnation, delta.Incarnation)
		}
		if read.From != delta.From {
			t.Fatalf("the decoded delta begins at version %v, want %v", read.From, delta.From)
		}
		if !slices.Equal(read.Ops, delta.Ops) {
			t.Fatalf("the decoded delta has the operations %v, want %v", read.Ops, delta.Ops)
		}

		before := to.Version()
		changes, err := to.Apply(&read, nil)
		if err != nil {
			t.Fatalf("applying the delta %+v failed: %v", read, err)
		}
		if to.Version() < before {
			t.Fatalf("a delta lowered the version from %v to %v", before, to.Version())
		}

		for _, c := range changes {
			if set[c.Element] == c.Add {
				t.Fatalf("change %+v changes nothing", c)
			}
			set[c.Element] = c.Add
		}
	}

	maps.DeleteFunc(set, func(_ string, in bool) bool { return !in })
	if got := contents(to); len(got) != len(set) {
		t.Fatalf("changes lead to %v, the copy is %v", set, got)
	}
}

// TestHashOrder checks that equal entries have the same hash in any order of insertion (P17).
func TestHashOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		own := NewPart(testIncarnation)
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			e := rapid.SampledFrom([]string{"a", "b", "c", "d", "e", "f"}).Draw(t, "element")
			if rapid.Bool().Draw(t, "add") {
				_, _ = own.Add(e)
			} else {
				own.Remove(e)
			}
		}

		entries := slices.Clone(own.Entries())
		if len(entries) > 0 {
			entries = rapid.Permutation(entries).Draw(t, "order")
		}

		b := NewBuilder(testIncarnation, own.Version(), own.Hash(), own.Len())
		if err := b.Insert(entries); err != nil {
			t.Fatal(err)
		}
		p, ok := b.Part()
		if !ok {
			t.Fatalf("the part built in another order has the hash %v, want %v", p.Hash(), own.Hash())
		}
		check(t, p)

		h := []Head{{"a", testIncarnation, p.Version(), p.Hash()}, {"b", testIncarnation, 1, Hash{}}}
		o := []Head{{"a", testIncarnation, own.Version(), own.Hash()}, {"b", testIncarnation, 1, Hash{}}}
		if Digest(h).Root(nil) != Digest(o).Root(make([]byte, 7)) {
			t.Fatal("the digests of equal parts have different roots")
		}
	})
}

func TestHashDistinguishesSets(t *testing.T) {
	seen := map[Hash]string{}
	for _, l := range []Incarnation{{1, 2}, {2, 1}} {
		for counter := range uint64(3) {
			for _, e := range []string{"", "a", "ab", "b"} {
				h, _ := entryHash(l, counter, e, nil)
				if was, ok := seen[h]; ok {
					t.Fatalf("%v %d %q collides with %s", l, counter, e, was)
				}
				seen[h] = fmt.Sprint(l, counter, e)

				if got := h.plus(h).minus(h); got != h {
					t.Fatalf("adding and subtracting a hash changed %v to %v", h, got)
				}
			}
		}
	}

	ones := hashFromHalves(math.MaxUint64, math.MaxUint64)
	if got := ones.plus(hashFromHalves(0, 1)); got != (Hash{}) {
		t.Errorf("adding 1 to the largest hash gave %v, want zero", got)
	}

	roots := map[Hash]bool{}
	for _, d := range []Digest{
		nil, {{Owner: "a"}}, {{Owner: "b"}}, {{Owner: "a", Version: 1}}, {{Owner: "a", Incarnation: Incarnation{1, 0}}},
		{{Owner: "a", Hash: Hash{1}}}, {{Owner: "a"}, {Owner: "b"}},
	} {
		if r := d.Root(nil); roots[r] {
			t.Errorf("the root of %v is another digest's", d)
		} else {
			roots[r] = true
		}
	}
}

func TestApplyRefuses(t *testing.T) {
	p := NewPart(testIncarnation)
	if _, err := p.Apply(&Delta{Incarnation: Incarnation{5, 78}, Ops: []Op{{"a", true}}}, nil); err != ErrIncarnation {
		t.Errorf("applying a delta of another incarnation returned %v, want %v", err, ErrIncarnation)
	}
	if _, err := p.Apply(&Delta{Incarnation: testIncarnation, From: 1, Ops: []Op{{"a", true}}}, nil); err != ErrGap {
		t.Errorf("applying a delta after a gap returned %v, want %v", err, ErrGap)
	}
	if _, err := p.Add(strings.Repeat("x", ElementBytesMax+1)); err != ErrElementSize {
		t.Errorf("adding an oversized element returned %v, want %v", err, ErrElementSize)
	}

	if p.Version() != 0 {
		t.Errorf("refused changes advanced the version to %v, want 0", p.Version())
	}
	if p.Len() != 0 {
		t.Errorf("refused changes added %v elements, want none", p.Len())
	}

	// Adding a present element or removing an absent one only advances the version.
	changes, err := p.Apply(&Delta{
		Incarnation: testIncarnation,
		Ops:         []Op{{"b", false}, {"a", true}, {"a", true}, {"a", false}, {"a", false}},
	}, nil)
	if err != nil {
		t.Errorf("applying redundant operations failed: %v", err)
	}
	if want := []Op{{"a", true}, {"a", false}}; !slices.Equal(changes, want) {
		t.Errorf("redundant operations made the changes %v, want %v", changes, want)
	}
	if p.Version() != 5 {
		t.Errorf("after five operations, the version is %v, want 5", p.Version())
	}
	check(t, p)
}

func TestApplySkipsOnlyKnownChanges(t *testing.T) {
	p := NewPart(testIncarnation)
	ops := []Op{{"a", true}, {"a", false}, {"b", true}}

	for i := range ops {
		changes, err := p.Apply(&Delta{Incarnation: testIncarnation, Ops: ops[:i+1]}, nil)
		if err != nil {
			t.Errorf("applying the delta %v failed: %v", ops[:i+1], err)
		}
		if !slices.Equal(changes, ops[i:i+1]) {
			t.Errorf("the delta %v makes the changes %v, want only its last", ops[:i+1], changes)
		}
	}
}

func TestBuilderRefuses(t *testing.T) {
	for name, entries := range map[string][]Entry{
		"twice":            {{"a", 1}, {"a", 2}},
		"counter 0":        {{"a", 0}},
		"ahead of version": {{"a", 4}},
		"too many":         {{"a", 1}, {"b", 2}, {"c", 3}},
		"too long":         {{strings.Repeat("x", ElementBytesMax+1), 1}},
	} {
		if err := NewBuilder(testIncarnation, 3, Hash{}, 2).Insert(entries); err == nil {
			t.Errorf("%v: the builder accepted the entries, want an error", name)
		}
	}

	b := NewBuilder(testIncarnation, 3, Hash{}, 1)
	if _, ok := b.Part(); ok {
		t.Error("the builder returned a part before it had any entries")
	}
	if b.Complete() {
		t.Error("the builder is complete before it has any entries")
	}

	if err := b.Insert([]Entry{{"a", 1}}); err != nil {
		t.Errorf("inserting a valid entry failed: %v", err)
	}
	if _, ok := b.Part(); ok {
		t.Error("a wrong hash is accepted")
	}
}

// TestLogTrims checks that the log stays within its limits, and that a delta is available exactly
// for the versions that it covers.
func TestLogTrims(t *testing.T) {
	p := NewPart(testIncarnation)
	for range LogOpsMax {
		_, _ = p.Add("a")
		p.Remove("a")
	}

	check(t, p)
	if p.Covers(p.Version() - LogOpsMax - 1) {
		t.Error("the log reaches too far back")
	}

	delta, ok := p.Delta(p.Version()-LogOpsMax, math.MaxInt)
	if !ok {
		t.Error("there is no delta from the oldest version that the log must cover")
	}
	if len(delta.Ops) != LogOpsMax {
		t.Errorf("the longest delta has %v operations, want %v", len(delta.Ops), LogOpsMax)
	}
	if delta.To() != p.Version() {
		t.Errorf("the longest delta ends at version %v, want %v", delta.To(), p.Version())
	}

	if _, ok := p.Delta(p.Version(), 1); ok {
		t.Error("there is a delta from the current version, want none")
	}
	if p.Covers(p.Version() + 1) {
		t.Error("the log reaches into the future")
	}

	big := strings.Repeat("x", ElementBytesMax)
	for i := range 100 {
		_, _ = p.Add(big[i:])
	}

	check(t, p)
	if n := p.log.len(); n > LogBytesMax/(ElementBytesMax-100) {
		t.Errorf("the log holds %v large operations, which exceed its limit of %v bytes", n, LogBytesMax)
	}
}

// TestChurnFlat: subscribing and unsubscribing leaves nothing behind.
func TestChurnFlat(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	p := NewPart(testIncarnation)
	cycle := func(n int) {
		for i := range n {
			e := elementName(i)
			_, _ = p.Add(e)
			p.Remove(e)
		}
	}

	cycle(50_000)
	before := testutil.LiveHeap()

	cycle(atScale(300_000))

	if grown := testutil.LiveHeap() - before; grown > 1<<20 {
		t.Errorf("the churn grew the heap by %v bytes, want at most 1 MiB", grown)
	}
	check(t, p)
	runtime.KeepAlive(p)
}

// atScale returns n, or a tenth of it under the race detector.
func atScale(n int) int {
	if underRace {
		return n / 10
	}
	return n
}

func TestShrink(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	before := testutil.LiveHeap()
	p := NewPart(testIncarnation)
	size := atScale(200_000)
	for i := range size {
		_, _ = p.Add(elementName(i))
	}

	perEntry := (testutil.LiveHeap() - before) / int64(size)
	if perEntry > 150 {
		t.Errorf("the part uses %v bytes per entry, want at most 150", perEntry)
	}
	t.Logf("%d bytes per entry, element included", perEntry)

	for i := range size - 10 {
		p.Remove(elementName(i))
	}

	check(t, p)
	if kept := testutil.LiveHeap() - before; kept > 4<<20 {
		t.Errorf("%v bytes are kept for 10 entries, want at most 4 MiB", kept)
	}
	runtime.KeepAlive(p)
}

// TestSnapshot checks that a snapshot does not change when the Part does, and that its chunks
// rebuild the Part.
func TestSnapshot(t *testing.T) {
	own := NewPart(testIncarnation)
	for i := range 10_000 {
		_, _ = own.Add(elementName(i))
	}

	snapshot := own.Snapshot()
	want := contents(own)

	builder := NewBuilder(snapshot.Incarnation(), snapshot.Version(), snapshot.Hash(), snapshot.Len())
	var wire []byte
	for i := 0; !builder.Complete(); i++ {
		own.Remove(elementName(i))
		wire = AppendEntries(wire[:0], snapshot.Chunk(builder.Len(), 1000))
		if len(wire) > 1000+8 {
			t.Fatalf("an encoded chunk has %v bytes, want at most 1008", len(wire))
		}

		entries, rest, err := ReadEntries(wire, nil)
		if err != nil {
			t.Fatalf("decoding chunk %v failed: %v", i, err)
		}
		if len(rest) != 0 {
			t.Fatalf("decoding chunk %v left %v bytes, want none", i, len(rest))
		}

		if err := builder.Insert(entries); err != nil {
			t.Fatal(err)
		}
	}

	far, ok := builder.Part()
	if !ok {
		t.Fatal("the builder rejected the complete snapshot")
	}
	if !maps.Equal(contents(far), want) {
		t.Fatal("the replica differs from the part at the time of the snapshot")
	}

	d, ok := own.Delta(far.Version(), math.MaxInt)
	if !ok {
		t.Fatal("the log has no delta from the snapshot's version")
	}
	if _, err := far.Apply(&d, nil); err != nil {
		t.Fatalf("applying the changes since the snapshot failed: %v", err)
	}
	if far.Hash() != own.Hash() {
		t.Fatalf("after the delta, the replica has the hash %v, want %v", far.Hash(), own.Hash())
	}

	for _, offset := range []int{snapshot.Len(), -1} {
		if got := snapshot.Chunk(offset, 1); got != nil {
			t.Errorf("the chunk at the invalid offset %v is %v, want nil", offset, got)
		}
	}
}

func FuzzReadDelta(f *testing.F) {
	f.Add(AppendDelta(nil, &Delta{Incarnation: testIncarnation, From: 3, Ops: []Op{{"a", true}, {"", false}}}))
	f.Add(AppendDelta(nil, &Delta{}))
	f.Add([]byte{1, 2, 3, 0xdd, 0xff, 0xff, 0xff, 0xff})

	f.Fuzz(func(t *testing.T, b []byte) {
		d, rest, err := ReadDelta(b)
		if err != nil {
			return
		}
		if len(rest) > len(b) {
			t.Fatalf("decoding left %d bytes of an input of only %d", len(rest), len(b))
		}

		again, tail, err := ReadDelta(AppendDelta(nil, &d))
		if err != nil {
			t.Fatalf("decoding the re-encoded delta %+v failed: %v", d, err)
		}
		if len(tail) != 0 {
			t.Fatalf("decoding the re-encoded delta left %v bytes, want none", len(tail))
		}
		if again.From != d.From {
			t.Fatalf("the re-encoded delta begins at version %v, want %v", again.From, d.From)
		}
		if !slices.Equal(again.Ops, d.Ops) {
			t.Fatalf("the re-encoded delta has the operations %v, want %v", again.Ops, d.Ops)
		}

		p := NewPart(d.Incarnation)
		_, _ = p.Add("a")
		_, _ = p.Apply(&d, nil)
		check(t, p)
	})
}

func FuzzReadEntries(f *testing.F) {
	f.Add(AppendEntries(nil, []Entry{{"a", 1}, {"b", math.MaxUint64}}))
	f.Add([]byte{0xdd, 0xff, 0xff, 0xff, 0xff})

	f.Fuzz(func(t *testing.T, b []byte) {
		entries, _, err := ReadEntries(b, nil)
		if err != nil {
			return
		}

		again, _, err := ReadEntries(AppendEntries(nil, entries), nil)
		if err != nil {
			t.Fatalf("decoding the re-encoded entries %v failed: %v", entries, err)
		}
		if !slices.Equal(entries, again) {
			t.Fatalf("the re-encoded entries are %v, want %v", again, entries)
		}

		builder := NewBuilder(testIncarnation, 9, Hash{}, len(entries))
		_ = builder.Insert(entries)
		check(t, builder.part)
	})
}

func TestReadTruncated(t *testing.T) {
	d := AppendDelta(nil, &Delta{Incarnation: testIncarnation, From: 300, Ops: []Op{{"abc", true}, {"abc", false}}})
	e := AppendEntries(nil, []Entry{{"abc", 700}})

	for i := range d {
		if _, _, err := ReadDelta(bytes.Clone(d[:i])); err == nil {
			t.Errorf("%v of %v bytes were decoded as a delta, want an error", i, len(d))
		}
	}

	for i := range e {
		if _, _, err := ReadEntries(bytes.Clone(e[:i]), nil); err == nil {
			t.Errorf("%v of %v bytes were decoded as entries, want an error", i, len(e))
		}
	}
}

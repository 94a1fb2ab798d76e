package gossip

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"kleeblatt/crdt"
)

func someFrames() [][]byte {
	a := partOf(incarnation(1), "x", "y")
	a.Remove("x")
	s := a.Snapshot()
	h := setSummary{Head: crdt.Head{Owner: "a", Incarnation: incarnation(1), Version: 3, Hash: a.Hash()}}

	return [][]byte{
		appendDigest(nil, a.Hash()),
		appendSummariesFrame(nil,
			[]setSummary{
				h, {Head: crdt.Head{Owner: "me", Incarnation: incarnation(10), Version: 1}, isTombstoned: true},
			}),
		appendFetchRequest(nil, &frame{setOwner: "me", incarnation: incarnation(10)}),
		appendFetchRequest(nil, &frame{
			setOwner:            "me",
			incarnation:         incarnation(10),
			requesterSetVersion: 1,
			setVersion:          2,
			firstEntryIndex:     1,
			forceSnapshot:       true,
		}),
		deltaOf("a", a, 0),
		deltaOf("a", a, 1),
		appendSnapshotChunk(nil, "a", s, 0, s.Chunk(0, 1000)),
		appendShutdownNotice(nil, "a", incarnation(1), 3),
		appendAck(nil, incarnation(10), 1),
		appendRefusal(nil, incarnation(10), "x"),
	}
}

func FuzzParseFrame(f *testing.F) {
	for _, b := range someFrames() {
		f.Add(b)
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		fr, err := parseFrame(b)
		if err != nil {
			return
		}
		_ = Describe(b)

		var again []byte
		switch fr.kind {
		case kindSetSummaries:
			again = appendSummariesFrame(nil, fr.setSummaries)
		case kindFetchRequest:
			again = appendFetchRequest(nil, &fr)
		case kindDelta:
			again = appendDelta(nil, fr.setOwner, &fr.delta, fr.hash, fr.hasHash)
		case kindShutdownNotice:
			again = appendShutdownNotice(nil, fr.setOwner, fr.incarnation, fr.setVersion)
		case kindVersionAck:
			again = appendAck(nil, fr.incarnation, fr.setVersion)
		case kindElementRefusal:
			again = appendRefusal(nil, fr.incarnation, fr.refusedElement)
		default:
			return
		}

		second, err := parseFrame(again)
		if err != nil {
			t.Fatalf("parsing the re-encoded frame %+v failed: %v", fr, err)
		}
		if !slices.Equal(second.setSummaries, fr.setSummaries) {
			t.Fatalf("re-encoding changed the summaries from %+v to %+v", fr.setSummaries, second.setSummaries)
		}
		if !slices.Equal(second.delta.Ops, fr.delta.Ops) {
			t.Fatalf("re-encoding changed the operations from %+v to %+v", fr.delta.Ops, second.delta.Ops)
		}
		if second.setOwner != fr.setOwner {
			t.Fatalf("re-encoding changed the owner from %q to %q", fr.setOwner, second.setOwner)
		}
		if second.incarnation != fr.incarnation {
			t.Fatalf("re-encoding changed the incarnation from %v to %v", fr.incarnation, second.incarnation)
		}
		if second.setVersion != fr.setVersion {
			t.Fatalf("re-encoding changed the version from %v to %v", fr.setVersion, second.setVersion)
		}
		if second.hash != fr.hash {
			t.Fatalf("re-encoding changed the hash from %v to %v", fr.hash, second.hash)
		}
		if second.refusedElement != fr.refusedElement {
			t.Fatalf("re-encoding changed the refused element from %q to %q", fr.refusedElement, second.refusedElement)
		}
	})
}

func TestTruncated(t *testing.T) {
	for _, b := range someFrames() {
		for i := range b {
			if _, err := parseFrame(b[:i]); err == nil {
				t.Errorf("%v of %v bytes were parsed as %v, want an error", i, len(b), Describe(b[:i]))
			}
		}

		if _, err := parseFrame(append(bytes.Clone(b), "later version"...)); err != nil {
			t.Errorf("trailing fields of a later version make %s unreadable", Describe(b))
		}
	}
}

func FuzzProbeDigest(f *testing.F) {
	m := New(Config{Name: "me", Incarnation: incarnation(10)})
	f.Add(m.AppendDigest(nil))
	f.Add(make([]byte, digestRootBytes))

	f.Fuzz(func(t *testing.T, b []byte) {
		if _, heads, err := parseProbeDigest(b); err != nil && heads != nil {
			t.Fatalf("parsing failed with %q but returned the heads %v, want none", err, heads)
		}
	})
}

// FuzzStep checks that a machine accepts any input in any state (P19). The bytes select the inputs,
// some of which are valid frames with mutations.
func FuzzStep(f *testing.F) {
	f.Add([]byte{2, 0, 1, 3, 0, 5, 3, 0, 6, 3, 0, 7, 0, 1, 9, 6, 0, 0, 8, 0, 0})
	f.Add(bytes.Repeat([]byte{2, 0, 0, 3, 4, 1, 1, 2, 3, 0, 1, 1, 7, 40, 200}, 5))
	f.Fuzz(func(t *testing.T, b []byte) {
		w := newNetwork(t, 1, "me")
		w.forged = true
		h := w.hosts[0]
		h.m = New(Config{
			Name:          "me",
			Incarnation:   incarnation(10),
			Rand:          rand.New(rand.NewPCG(1, 1)).Uint64,
			Nodes:         4,
			BufferedBytes: 100,
		})

		frames := someFrames()
		names := []string{"a", "b", "c", "me", "d", "e", ""}
		for len(b) >= 3 {
			what := b[0]
			x := b[1]
			y := b[2]
			b = b[3:]

			in := Input{
				Kind: InputKind(what%14) + 1, Name: names[int(x)%len(names)], Incarnation: incarnation(uint64(y % 4)),
				Version: uint64(x % 5),
				Up:      y&1 == 0, Alive: y&4 == 0, Add: x&1 == 0, Element: string(rune('x' + y%3)),
				Token: uint64(what),
			}
			if in.Kind == InPropose {
				h.ops[in.Token] = Op{Element: in.Element, Add: in.Add}
			}
			if in.Name == "me" && x > 100 {
				in.Incarnation = incarnation(uint64(y))
			}
			if in.Kind == InControl || in.Kind == InDigest {
				in.Bytes = bytes.Clone(frames[int(y)%len(frames)])
				if x > 127 && len(b) > 0 {
					in.Bytes[int(b[0])%len(in.Bytes)] ^= 1 << (x % 8)
				}
			}

			w.now += int64(y) * ms * 8
			if in.Kind == InBarrier { // each barrier needs a unique token
				h.token++
				in.Token = h.token
				in.Until = w.now + int64(x)*ms
				h.barriers[h.token] = wanted{h.m.localSet.Version(), w.now}
			}

			w.feed(h, in)
			h.fx = h.m.Flush(w.now, h.fx[:0])
			w.perform(h, h.fx)
			_ = h.m.AppendDigest(nil)

			if len(h.m.nodes) > 4 {
				t.Fatalf("the machine knows %v nodes, want at most 4", len(h.m.nodes))
			}
		}

		w.check()
	})
}

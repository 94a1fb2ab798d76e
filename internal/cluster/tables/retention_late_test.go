package tables

import (
	"fmt"
	"slices"
	"testing"

	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"

	"pgregory.net/rapid"
)

func (c *retentionCluster) partition(i, j int) {
	c.nodes[i].partitioned[j] = true
	c.nodes[j].partitioned[i] = true
}

// expectLatest checks the publication that each node hands to a subscriber with role x.
func (c *retentionCluster) expectLatest(want uint64) {
	for _, n := range c.nodes {
		got := n.all.Get("r").Retained().AppendFor(nil, topics.Key{Match: wamp.Exact, Topic: "t"}, 9, "", "x")
		if len(got) != 1 || got[0].ID != want {
			c.t.Fatal(fmt.Sprintf("%s has %v, want publication %d", n.name, c.holds(slices.Index(c.nodes, n)), want))
		}
	}
}

func TestRepeatDoesNotOverwriteNewerEvent(t *testing.T) {
	for at := range 3 {
		x := newRetentionCluster(t, 3, 0)
		x.retain(0, "t", 1, "")
		x.retain(1, "t", 2, "")
		x.retain(at, "t", 1, "")
		x.expectLatest(2)
	}
}

func TestRepeatOnNodeThatMissedOriginal(t *testing.T) {
	for _, role := range []string{"", "x"} { // the newer event has the same filter, or another one
		x := newRetentionCluster(t, 3, 0)
		x.partition(0, 2)
		x.partition(1, 2)
		x.retain(0, "t", 1, "")
		x.retain(1, "t", 2, role)
		x.retain(2, "t", 1, "")
		x.settle()
		x.expectLatest(2)

		x.retain(x.join("late"), "t", 1, "")
		x.expectLatest(2)
		x.retain(2, "t", 3, "")
		x.expectLatest(3)
	}
}

// TestOriginalArrivesAfterRepeat: a suspended node reads the original after the client has moved
// on.
func TestOriginalArrivesAfterRepeat(t *testing.T) {
	x := newRetentionCluster(t, 2, 0)
	x.partition(0, 1)
	x.retain(1, "t", 1, "")
	x.retain(1, "t", 2, "")
	x.retain(0, "t", 1, "")
	x.settle()
	x.expectLatest(2)
}

func TestSameIDElsewhereIsNoRepeat(t *testing.T) {
	x := newRetentionCluster(t, 2, 0)
	x.retain(0, "t", 1, "")
	x.retain(1, "other", 2, "")
	x.retain(0, "t", 2, "")
	x.expectLatest(2)

	keyIn := func(realm string) publicationHash {
		frame := wire.AppendFrame(nil, &wire.Frame{Kind: wire.Publish, Realm: []byte(realm), URI: []byte("t"), ID: 1})
		return publicationHashOf(&topics.RetainedEvent{ID: 1, Topic: "t", Body: string(frame)})
	}
	if keyIn("acme") == keyIn("globex") {
		t.Error("two realms share their publication ids")
	}
}

func TestRecentIDsAreBounded(t *testing.T) {
	r := recentPublicationTimes{}
	e := topics.RetainedEvent{Body: string(retainedFrame("t", 1, ""))}
	for e.ID = 1; e.ID <= maxRecentPublications+10; e.ID++ {
		r.recordPublication(&e)
	}
	keyOf := func(id uint64) publicationHash { return publicationHashOf(&topics.RetainedEvent{ID: id, Body: e.Body}) }
	_, oldest := r.firstSeenClock[keyOf(10)]
	if _, kept := r.firstSeenClock[keyOf(11)]; len(r.firstSeenClock) != maxRecentPublications || oldest || !kept {
		t.Errorf("%d ids; id 10: %v, id 11: %v", len(r.firstSeenClock), oldest, kept)
	}
}

// TestRepeatsConverge publishes originals and repeats anywhere, under random partitions.
func TestRepeatsConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		x := newRetentionCluster(t, 4, 0)
		node := rapid.IntRange(0, 3)
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			switch i, j := node.Draw(t, "node"), node.Draw(t, "other"); rapid.IntRange(0, 9).Draw(t, "step") {
			case 0, 1, 2, 3:
				if i != j {
					x.partition(i, j)
				}
			case 4:
				x.settle()
			default:
				id := rapid.Uint64Range(1, 8).Draw(t, "id")
				x.retain(i, "t", id, []string{"", "", "x"}[id%3])
			}
		}
		x.settle()
		x.join("late")
		for i := range x.nodes {
			if got, want := x.holds(i), x.holds(0); !slices.Equal(got, want) {
				t.Fatalf("node %d holds %v, node 0 %v", i, got, want)
			}
		}
		if latest := x.nodes[0].all.Get("r").Retained().Of("t").Latest(); latest != nil {
			x.expectLatest(latest.ID)
		}
	})
}

// TestRepeatBelongsToNewSession: a client repeats "online" after it reconnects, so the testament of
// its previous session must not replace that event.
func TestRepeatBelongsToNewSession(t *testing.T) {
	const oldSession, newSession = 5, 6
	frame := func(kind wire.Kind, id, session uint64) []byte {
		return wire.AppendFrame(nil, &wire.Frame{
			Kind: kind, Flags: wire.FlagRetain, Realm: []byte("r"), URI: []byte("t"), ID: id,
			From: wire.Identity{Session: session}, Serializer: wamp.MsgPack,
		})
	}
	x := newRetentionCluster(t, 1, 0)
	r := x.nodes[0].r
	r.Retain("r", frame(wire.Publish, 1, oldSession), 0, 10, nil)
	r.SetTime(200)
	r.Retain("r", frame(wire.Publish, 1, newSession), 0, 20, nil)
	will := wire.AppendTestament(nil, &wire.Element{
		Realm:            "r",
		Session:          oldSession,
		TestamentSortKey: 15,
		Frame:            string(frame(wire.PublishTestament, 2, oldSession)),
	})
	r.RetainTestament(NewDirectory(DirectoryConfig{Realms: x.nodes[0].all}), string(will), 100, 30, nil)
	x.expectLatest(1)
}

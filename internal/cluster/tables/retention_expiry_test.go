package tables

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"

	"pgregory.net/rapid"
)

// mirrored is a Retention whose reported changes are applied to a map, as a storage would apply
// them.
type mirrored struct {
	*Retention
	realm  *route.Realm
	stored map[string]string
}

func newMirrored(name string, retainFor time.Duration, tombstones int) *mirrored {
	realms, _ := route.NewRealms(route.RealmConfig{Name: "r", RetainFor: retainFor})
	m := &mirrored{realm: realms.Get("r"), stored: map[string]string{}}
	m.Retention = NewRetention(RetentionConfig{NodeName: name, Realms: realms, MaxTombstonesPerRealm: tombstones,
		OnChange: func(c RetainedChange) {
			m.stored[c.Key] = c.Element
			if c.Element == "" {
				delete(m.stored, c.Key)
			}
		}})
	return m
}

func (m *mirrored) setWall(wall int64) {
	m.SetWall(wall)
	for more := true; more; {
		_, more = m.Expire(nil)
	}
}

// served lists the publications that a subscriber with the role gets.
func (m *mirrored) served(role string) (ids []uint64) {
	for _, e := range m.realm.Retained().AppendFor(nil, topics.Key{Match: wamp.Prefix}, 77, "", role) {
		ids = append(ids, e.ID)
	}
	return ids
}

// TestMergeInAnyOrder writes on nodes that never communicate. Another node then merges copies of
// their storage of any age, in any order and while time passes. Its subscribers must get the result
// that a model without tombstones and horizons predicts.
func TestMergeInAnyOrder(t *testing.T) {
	type write struct {
		topic, role string
		id          uint64 // 0: a clear
		expires     int64
	}
	rapid.Check(t, func(t *rapid.T) {
		retainFor := rapid.SampledFrom([]time.Duration{0, 20 * time.Second}).Draw(t, "retain_for")
		writers := []*mirrored{newMirrored("a", retainFor, 0), newMirrored("b", retainFor, 0)}
		wall := int64(MinValidWallMillis)
		clock := uint64(0)
		var writes []write
		var copies []string
		for id := range uint64(rapid.IntRange(1, 16).Draw(t, "writes")) {
			wall += rapid.Int64Range(1, 4000).Draw(t, "pause")
			ahead := rapid.SampledFrom([]int64{0, 0, 0, 0, 5000}).Draw(t, "hybrid clock ahead")
			clock = max(clock+1, uint64(wall+ahead)<<hybridClockCounterBits)
			n := writers[rapid.IntRange(0, 1).Draw(t, "node")]
			n.setWall(wall)
			w := write{topic: rapid.SampledFrom([]string{"t", "u"}).Draw(t, "topic"), expires: 1 << 62}
			if rapid.IntRange(0, 3).Draw(t, "clear") == 0 {
				n.Clear("r", w.topic, clock, nil)
			} else {
				w.id, w.role = id+1, rapid.SampledFrom([]string{"", "", "x"}).Draw(t, "role")
				own := rapid.SampledFrom([]int64{0, 1000, 8000, 60000}).Draw(t, "x_retain_for")
				for _, incarnation := range []int64{own, retainFor.Milliseconds()} {
					if incarnation != 0 {
						w.expires = min(w.expires, wall+incarnation)
					}
				}
				n.Retain("r", retainedFrame(w.topic, w.id, w.role), own, clock, nil)
			}
			writes, copies = append(writes, w), append(copies, slices.Sorted(maps.Values(n.stored))...)
		}
		m := newMirrored("m", retainFor, 0)
		slices.Sort(copies)
		for _, element := range rapid.Permutation(slices.Compact(copies)).Draw(t, "order") {
			wall += rapid.Int64Range(0, 2000).Draw(t, "pause")
			m.setWall(wall)
			m.Inherit(element, 1, nil)
		}
		for _, role := range []string{"", "x"} {
			var want []uint64
			for _, topic := range []string{"t", "u"} {
				for _, w := range slices.Backward(writes) {
					if w.topic == topic && (w.role == "" || w.role == role) {
						if w.id != 0 && w.expires > wall {
							want = append(want, w.id)
						}
						break
					}
				}
			}
			if got := m.served(role); !slices.Equal(got, want) {
				t.Fatalf("role %q gets %v, want %v", role, got, want)
			}
		}
		if got, want := slices.Sorted(maps.Values(m.stored)),
			slices.Sorted(maps.Keys(m.eventsByElement)); !slices.Equal(got, want) {
			t.Fatalf("the reported changes give %q, but the node holds %q", got, want)
		}
		m.setWall(wall + 1e6)
		if retainFor != 0 && (len(m.stored) > 0 || m.Stats().Tombstones != 0 || m.tombstoneUsage.budget.Used() != 0 ||
			m.ExpiresAt() != 0) {
			t.Fatalf("after retain_for, %q and %+v are left", m.stored, m.Stats())
		}
	})
}

// Nodes that exceed the limit together keep the same, newest tombstones.
func TestTombstonesOfPeersAreBounded(t *testing.T) {
	writer := newMirrored("a", 0, 0)
	for i := range uint64(6) {
		writer.Clear("r", fmt.Sprint("t", i), i+1, nil)
	}
	elements := slices.Sorted(maps.Values(writer.stored))
	for range 2 {
		m := newMirrored("b", 0, 2)
		for _, e := range elements {
			m.RemoteAdd(1, e, nil)
		}
		if all := m.realm.Retained(); all.Len() != 2 || all.Of("t4") == nil || all.Of("t5") == nil ||
			m.Stats().Limited[route.LimitRetainedTombstones] != 4 {
			t.Errorf("got %q, %+v", slices.Sorted(maps.Keys(m.stored)), m.Stats())
		}
		slices.Reverse(elements)
	}
}

// A retry of an x_once publication does not bring it back, whether or not its node has seen the
// original.
func TestRetryAfterClearOrExpiry(t *testing.T) {
	frame := func(id, session uint64) []byte {
		return wire.AppendFrame(nil, &wire.Frame{
			Kind:       wire.Publish,
			Realm:      []byte("r"),
			URI:        []byte("t"),
			ID:         id,
			From:       wire.Identity{Session: session},
			Serializer: wamp.MsgPack,
		})
	}
	const start = uint64(MinValidWallMillis) << hybridClockCounterBits
	for _, cleared := range []bool{false, true} {
		m := newMirrored("a", 0, 0)
		m.Retain("r", frame(1, 5), 1000, start, nil)
		if cleared {
			m.Clear("r", "t", start+1, nil)
		} else {
			m.setWall(MinValidWallMillis + 1000)
		}
		m.Retain("r", frame(1, 6), 1000, start+2, nil)
		if m.served("") != nil {
			t.Errorf("cleared=%v: a local retry is served", cleared)
		}
	}
	for _, want := range [][]uint64{nil, {2}} {
		m := newMirrored("a", 0, 0)
		other := newMirrored("b", 0, 0)
		m.Retain("r", frame(1, 5), 0, start, nil)
		m.Clear("r", "t", start+1, nil)
		if want != nil {
			m.Retain("r", frame(2, 7), 0, start+2, nil)
		}
		other.Retain("r", frame(1, 6), 0, start+3, nil)
		for _, e := range other.stored {
			m.RemoteAdd(1, e, nil)
		}
		if got := m.served(""); !slices.Equal(got, want) {
			t.Errorf("after a retry on another node: got %v, want %v", got, want)
		}
	}
}

func FuzzLifetime(f *testing.F) {
	f.Add(retainedLifetime{MinValidWallMillis, 1000}.appendTo("a"), uint64(1))
	f.Add("a\x01\x000000000000000001b\x01ffffffffffffffffffffffff", uint64(1<<64-1))
	f.Fuzz(func(t *testing.T, node string, clock uint64) {
		m := newMirrored("m", time.Hour, 0)
		m.RemoteAdd(1,
			string(wire.AppendRetained(nil, &wire.Element{
				Realm:             "r",
				HybridClock:       clock,
				PublisherNodeName: node,
				Frame:             string(retainedFrame("t", 1, "")),
			})), nil)
		m.setWall(4 * maxLifetimeMillis)
		if len(m.stored) > 0 {
			t.Errorf("%q never expires", node)
		}
	})
}

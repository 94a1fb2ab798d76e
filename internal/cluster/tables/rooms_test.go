package tables_test

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

func TestSmallRoomsAreCompact(t *testing.T) {
	realms, err := route.NewRealms(route.RealmConfig{Name: "r"})
	if err != nil {
		t.Fatal(err)
	}
	elements := make([]string, 20_000)
	for i := range elements {
		m := wire.Member{
			Realm:   "r",
			Topic:   fmt.Sprint("room.", i/10),
			Session: uint64(i + 1),
			AuthID:  fmt.Sprint("user", i),
			State:   route.EmptyPresenceState,
		}
		m.ClientTokenHash = m.AuthID
		elements[i] = m.Encode()
	}
	live := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // the second one empties the pools
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	before := live()
	rooms := tables.NewRooms(nil, realms, time.Second, 1)
	for _, e := range elements {
		if _, err := rooms.RemoteAdd(1, e, 1, nil); err != nil {
			t.Fatal(err)
		}
		rooms.Flush(1, nil)
	}
	if each := (live() - before) / len(elements); each > 120 {
		t.Errorf("a membership takes %d bytes besides its element", each)
	}
	runtime.KeepAlive(rooms)
	runtime.KeepAlive(elements)
}

// hostWithoutPeers has no peers to wait for.
type hostWithoutPeers struct{ tables.RoomsHost }

func (hostWithoutPeers) AwaitNearPeers(string, func()) bool { return false }

// BenchmarkRoomOfFailedNode measures the cluster loop's work when 10,000 members of another node
// join and are lost.
func BenchmarkRoomOfFailedNode(b *testing.B) {
	realms, err := route.NewRealms(route.RealmConfig{Name: "r"})
	if err != nil {
		b.Fatal(err)
	}
	member := func(i int) string {
		return (&wire.Member{
			Realm:   "r",
			Topic:   "room",
			Session: uint64(i + 1),
			AuthID:  fmt.Sprint("user", i),
			State:   route.EmptyPresenceState,
		}).Encode()
	}
	elements := make([]string, 10_000)
	for i := range elements {
		elements[i] = member(i)
	}
	now := int64(1)
	rooms := tables.NewRooms(hostWithoutPeers{}, realms, time.Second, now)
	rooms.Propose(&route.Op{Kind: route.OpJoinRoom, Element: member(len(elements))}, 1, now, nil)
	flush := func() {
		for rooms.WakeAt() != 0 {
			now = max(now, rooms.WakeAt())
			rooms.Flush(now, func(topics.WorkerSet, *route.PresenceUpdate) {})
		}
	}
	for b.Loop() {
		for _, e := range elements {
			if _, err := rooms.RemoteAdd(1, e, now, nil); err != nil {
				b.Fatal(err)
			}
		}
		flush()
		for _, e := range elements {
			rooms.RemoteRemove(e, now, now)
		}
		flush()
	}
}

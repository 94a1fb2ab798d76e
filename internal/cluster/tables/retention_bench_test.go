package tables

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// BenchmarkRetainedOrphans measures a survivor's work after the death of a node that owned a
// realm's maximum of retained events. An op is the whole adoption. The longest loop iteration
// matters most, because the loop also sends heartbeats.
func BenchmarkRetainedOrphans(b *testing.B) {
	for _, bytes := range []int{100, 27 << 10} {
		for _, nodes := range []int{5, 64} {
			b.Run(fmt.Sprintf("%dB/%dnodes", bytes, nodes), func(b *testing.B) { benchOrphans(b, bytes, nodes) })
		}
	}
}

func benchOrphans(b *testing.B, bytes, nodes int) {
	var others []string
	for i := range nodes - 2 {
		others = append(others, fmt.Sprint("node", i))
	}
	f := wire.Frame{
		Kind:       wire.Publish,
		Flags:      wire.FlagRetain,
		Realm:      []byte("r"),
		Serializer: wamp.MsgPack,
		Payload:    codec.Payload{N: 1, Raw: make([]byte, bytes)},
	}
	var elements []string
	for i := range min(defaultMaxRetainedEvents, defaultMaxRetainedBytes/(bytes+500)) {
		f.URI = fmt.Append(nil, "com.example.device.", i)
		f.ID = uint64(i+1) * 0x9e3779b97f4a7c15 >> 11
		elements = append(elements,
			string(wire.AppendRetained(nil, &wire.Element{
				Realm:             "r",
				HybridClock:       uint64(i + 1),
				PublisherNodeName: "dead",
				Frame:             string(wire.AppendFrame(nil, &f)),
			})))
	}
	least := time.Hour // the minimum over all ops, because other processes can only add time
	for b.Loop() {
		b.StopTimer()
		var longest time.Duration
		realms, err := route.NewRealms(route.RealmConfig{Name: "r"})
		if err != nil {
			b.Fatal(err)
		}
		t := NewRetention(RetentionConfig{NodeName: "own", Realms: realms})
		for _, e := range elements {
			if _, _, err := t.RemoteAdd(1, e, nil); err != nil {
				b.Fatal(err)
			}
		}
		var out []Effect
		now := int64(1)
		b.StartTimer()
		start := time.Now()
		t.Away(1, now)
		longest = time.Since(start)
		for len(out) < len(elements)/nodes/2 {
			now = max(now, t.WakeAt())
			start = time.Now()
			out = t.Tick(now, others, out)
			longest = max(longest, time.Since(start))
		}
		least = min(least, longest)
	}
	b.ReportMetric(float64(least.Microseconds()), "µs/longest-turn")
}

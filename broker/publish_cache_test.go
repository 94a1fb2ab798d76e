package broker

import (
	"slices"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"

	"pgregory.net/rapid"
)

// The match cache against the index itself, while the tables change.
func TestMatchCacheAgreesWithIndex(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		realms, err := route.NewRealms(route.RealmConfig{Name: "r"}, route.RealmConfig{Name: "s"})
		if err != nil {
			t.Fatal(err)
		}
		var c matchCache
		topic := rapid.SampledFrom([]string{"a", "a.b", "a.c", "b.b", "b"})
		for range rapid.IntRange(1, 100).Draw(t, "steps") {
			r := realms.At(rapid.IntRange(0, 1).Draw(t, "realm"))
			name := topic.Draw(t, "topic")
			if rapid.IntRange(0, 3).Draw(t, "what") == 0 {
				s := *r.Cell.Load()
				k := topics.Key{Match: wamp.Match(rapid.IntRange(0, 1).Draw(t, "match")), Topic: name}
				s.Broker = s.Broker.WithWorker(k, uint64(len(name)), rapid.IntRange(0, 2).Draw(t, "worker"),
					rapid.Bool().Draw(t, "on"))
				r.Cell.Store(&s)
				continue
			}
			x := c.realmCacheOf(r)
			m := c.cachedMatches(x, []byte(name))
			if m == nil {
				m = c.computeMatches(x, []byte(name))
			}
			want := r.Cell.Load().Broker.Match([]byte(name), nil)
			var workers topics.WorkerSet
			for _, e := range want {
				workers |= e.Workers
			}
			if !slices.Equal(m.entries, want) || m.workers != workers {
				t.Fatalf("%s: %v, want %v", name, m.entries, want)
			}
		}
	})
}

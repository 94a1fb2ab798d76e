package telemetry

import (
	"fmt"
	"testing"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// The first realms are counted by name. The others share a label that is not a valid realm name.
func TestRealmLabelsAreBounded(t *testing.T) {
	t.Parallel()
	var configs []route.RealmConfig
	for i := range session.MaxRealmsWithOwnCounters + 7 {
		configs = append(configs, route.RealmConfig{Name: fmt.Sprint("realm", i+1)})
	}
	realmLimitRefusals, err := route.NewRealms(configs...)
	if err != nil {
		t.Fatal(err)
	}
	s := Sample{Realms: realmLimitRefusals.All(), Workers: make([]WorkerSample, 1)}
	counted := &s.Workers[0].Realms
	counted[0] = session.RealmStats{Events: 5, Calls: 6}
	counted[session.MaxRealmsWithOwnCounters] = session.RealmStats{Events: 7, Calls: 8}
	c := s.Counters()
	last := session.MaxRealmsWithOwnCounters
	if len(c.RealmSessions) != last+1 || len(c.RealmEvents) != last+1 || len(c.RealmCalls) != last+1 {
		t.Fatalf("%d realms are listed, %d with events, %d with calls; want %d",
			len(c.RealmSessions), len(c.RealmEvents), len(c.RealmCalls), last+1)
	}
	if c.RealmEvents[0] != (admin.Count{Label: "realm1", Value: 5}) ||
		c.RealmCalls[0] != (admin.Count{Label: "realm1", Value: 6}) {
		t.Errorf("the first realm has %v events and %v calls", c.RealmEvents[0], c.RealmCalls[0])
	}
	others := c.RealmEvents[last].Label
	if c.RealmEvents[last].Value != 7 || c.RealmCalls[last].Value != 8 ||
		wamp.ValidURI([]byte(others), wamp.Exact, false) {
		t.Errorf("all others: %v events, %v calls", c.RealmEvents[last], c.RealmCalls[last])
	}
}

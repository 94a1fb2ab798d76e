package telemetry

import (
	"fmt"
	"testing"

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
	realms, err := route.NewRealms(configs...)
	if err != nil {
		t.Fatal(err)
	}
	s := Sample{Realms: realms.All(), Workers: make([]WorkerSample, 1)}
	counted := &s.Workers[0].Realms
	counted[0] = session.RealmStats{Events: 5, Calls: 6}
	counted[session.MaxRealmsWithOwnCounters] = session.RealmStats{Events: 7, Calls: 8}

	all := s.countsByRealm()

	const last = session.MaxRealmsWithOwnCounters
	if len(all) != last+1 {
		t.Fatalf("%d realms are listed, want %d", len(all), last+1)
	}
	if want := (realmCounts{label: "realm1", events: 5, calls: 6}); all[0] != want {
		t.Errorf("the first realm has %+v, want %+v", all[0], want)
	}
	if want := (realmCounts{label: otherRealmsLabel, events: 7, calls: 8}); all[last] != want {
		t.Errorf("the other realms have %+v, want %+v", all[last], want)
	}
	if wamp.ValidURI([]byte(otherRealmsLabel), wamp.Exact, false) {
		t.Errorf("a realm can have the name %q", otherRealmsLabel)
	}
}

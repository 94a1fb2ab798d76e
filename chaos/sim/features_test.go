package sim

import (
	"slices"
	"strings"
	"testing"
)

// productionFeatures are those of an ordinary production cluster.
const productionFeatures = "causality,lists,replays,presence,last-events,authorizer,renewals,services,reloads," +
	"forget-after"

func TestOneFaultLacksOnlyTheFeaturesWithAReason(t *testing.T) {
	const seeds = 300
	isDrawn := map[feature]bool{}
	for seed := range uint64(seeds) {
		w := &World{options: Options{Seed: seed, swarm: true, forcedFeatures: string(withOneFault)}}
		for f := range w.drawFeatures() {
			isDrawn[f] = true
		}
	}

	for _, s := range featureSpecs() {
		switch hasReason := s.whyNotOneFault != ""; {
		case !hasReason && !isDrawn[s.name]:
			t.Errorf("none of %d runs with one-fault has %s, which has no whyNotOneFault", seeds, s.name)
		case hasReason && isDrawn[s.name]:
			t.Errorf("a run with one-fault has %s, although %s", s.name, s.whyNotOneFault)
		case hasReason && slices.Contains(strings.Split(productionFeatures, ","), string(s.name)):
			t.Errorf("%s has a whyNotOneFault, but a production cluster has that feature", s.name)
		}
	}
}

func TestRefusalOfAFeatureGivesTheReason(t *testing.T) {
	var out, stderr strings.Builder

	status := Command([]string{"--swarm", "--with", "slow-node,short-timers"}, &out, &stderr)

	if status != 2 {
		t.Errorf("sim exits with %d, want 2", status)
	}
	if want := "--with short-timers, because the table"; !strings.Contains(stderr.String(), want) {
		t.Errorf("sim prints %q, want it to contain %q", stderr.String(), want)
	}
}

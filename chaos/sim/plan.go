package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// runPlan says what happens in a run, whereas runParams describes its cluster and network. A swarm
// run draws its plan from the seed (swarm.go). The other runs have a preset.
type runPlan struct {
	// speeds holds the run's features, each with the factor by which its clients act more often
	// than usual.
	speeds         map[feature]float64
	clients        clientBehavior
	faults         weights // by the index in faultKinds
	faultDurations weights // by the cases of randomFaultDuration
}

// clientBehavior describes the clients of a run.
type clientBehavior struct {
	randomClientCount, resumerCount       int           // 0 selects a number that suits the cluster
	randomClientInterval, resumerInterval time.Duration // the mean times between two actions of a client
	randomClientActions                   weights       // by the index in randomClientActions
	// how often a client that has left its room passes up a chance to rejoin
	stayAwayProbability float64

	// The other fields apply to the resuming clients.
	resumerActions   weights       // by resumerAction; nil lets each client choose
	disruptions      weights       // by the cases of disruptConnection
	maxSeriesLength  int           // the most small publications in quick succession
	maxStall         time.Duration // the longest time for which a client stops reading
	hasShortAbsences bool
	allRepeat        bool          // otherwise one of four forgets its acknowledged publications
	unreadShare      float64       // the share of x_once publications that go to a topic without subscribers
	latency          time.Duration // the longest extra delay between a client and its node
	breakProbability float64       // the share of connections that break after one of their first messages
}

// makePlan sets the world's plan, and creates its features.
func (w *World) makePlan() {
	w.plan = presetPlan(&w.options)
	if w.options.swarm {
		speeds := w.drawFeatures()
		w.drawSwarmOptions(speeds[withOneFault] > 0)
		w.drawSwarmPlan(speeds)
		w.aimer = newFaultAimer(w)
	}

	for _, spec := range featureSpecs() {
		if spec.hooks != nil && w.plan.has(spec.name) {
			w.hooks = append(w.hooks, spec.hooks(w))
		}
	}
}

// presetPlan returns the plan of a run without --swarm.
func presetPlan(o *Options) runPlan {
	p := runPlan{speeds: map[feature]float64{}, clients: presetClientBehavior(), faultDurations: weights{1, 1, 1, 1}}
	for _, spec := range featureSpecs() {
		if spec.inLargeRuns && !o.hasScenario() {
			p.speeds[spec.name] = 1
		}
	}

	for _, k := range faultKinds() {
		p.faults = append(p.faults, k.weight)
	}
	return p
}

func presetClientBehavior() clientBehavior {
	b := clientBehavior{
		randomClientInterval: meanActionInterval, resumerInterval: meanActionInterval,
		disruptions: weights{1, 1, 1, 1, 1, 1}, maxSeriesLength: 50, maxStall: time.Duration(maxStallNanos),
	}
	for _, a := range randomClientActions {
		b.randomClientActions = append(b.randomClientActions, a.weight)
	}
	return b
}

func (p *runPlan) has(f feature) bool { return p.speeds[f] > 0 }

// interval scales the usual time between two actions of a feature's clients.
func (p *runPlan) interval(f feature, usual time.Duration) time.Duration {
	if !p.has(f) {
		return usual
	}
	return time.Duration(float64(usual) / p.speeds[f])
}

// parseFeatures parses the value of --with.
func parseFeatures(list string) (features []feature, err error) {
	var known []string
	for _, spec := range featureSpecs() {
		known = append(known, string(spec.name))
	}

	for name := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("--with: there is no feature %q; choose from %s", name, strings.Join(known, ", "))
		}
		features = append(features, feature(name))
	}
	return features, nil
}

// weights are the relative frequencies of some choices.
type weights []int

// randomWeights enables each of n choices with probability p, and at least one.
func randomWeights(random *rand.Rand, n int, p float64) weights {
	x := make(weights, n)
	for i := range x {
		if random.Float64() < p {
			x[i] = 1 << random.IntN(4)
		}
	}

	x[random.IntN(n)]++
	return x
}

// pick returns the index of a random choice.
func (w weights) pick(random *rand.Rand) (i int) {
	total := 0
	for _, weight := range w {
		total += weight
	}

	for n := random.IntN(total); n >= w[i]; i++ {
		n -= w[i]
	}
	return i
}

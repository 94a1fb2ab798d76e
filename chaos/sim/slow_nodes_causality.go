package sim

import (
	"fmt"
	"slices"
	"time"
)

// A slow node makes waits end by their limit, and is then skipped. The other nodes still wait for
// each other, so the scenes of causality.go must pass among them. A timeout excuses nothing here.

// patternsBesideSlowNode omits the patterns with a kept subscription that lacks x_early, for
// which a request waits only while no peer is skipped.
var patternsBesideSlowNode = []func(*causalScene){
	(*causalScene).postTwice,
	(*causalScene).retainThenRead,
	(*causalScene).subscribeThenPublish,
	(*causalScene).registerThenCall,
	(*causalScene).unregisterThenRegister,
	(*causalScene).leaveThenRegister,
	(*causalScene).subscribeEarlyAndCall,
}

// maxCausalSceneDelay is how long a scene may outlast the fault. Its claims wait for the slow node.
const maxCausalSceneDelay = 5 * time.Second

// startCausalScenes plays one scene after the other, for as long as the fault lasts.
func (s *slowNodeScene) startCausalScenes() {
	w := s.world
	if !w.plan.has(withCausality) || !w.params.hasNearNetwork() || !s.hasFault {
		return
	}
	w.scheduleAfter(causalSceneTime, s.startCausalScenes)

	// Two scenes would replace each other's retained event.
	if slices.ContainsFunc(s.causalScenes, (*causalScene).isIncomplete) {
		return
	}

	others := removeFromList(slices.Clone(w.sites), s.slow)
	connect := func() *jsonClient {
		c := w.connectJSON(pickRandom(w.random, others), causalityRealm)
		c.isCallee = true
		return c
	}

	scene := &causalScene{world: w, startedAt: w.now, uri: fmt.Sprint("scene.", w.now)}
	scene.first = connect()
	scene.second = connect()
	scene.third = connect()
	s.causalScenes = append(s.causalScenes, scene)
	pickRandom(w.random, patternsBesideSlowNode)(scene)
}

func (s *causalScene) isIncomplete() bool { return s.missing != "" }

func (s *slowNodeScene) checkCausalScenes() {
	w := s.world
	for _, scene := range s.causalScenes {
		w.counters.strictness.CausalScenesBesideSlowNode++
		if !w.waitFor(maxCausalSceneDelay, func() bool { return !scene.isIncomplete() }) {
			s.fail("among the other nodes, %s (%s)", scene.missing, scene.uri)
		}
	}
}

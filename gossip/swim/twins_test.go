package swim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/testing/testutil"
)

func TestReplacementExitsWhenTheMachineReturns(t *testing.T) {
	for name, steps := range map[string]string{
		"two nodes":   "cluster 2 star; start 1 2; %s 2; %s 2; start 3; %s 2 3",
		"the seed":    "cluster 2 star; start 1 2; %s 1; %s 1; start 3; %s 1 3",
		"three nodes": "cluster 3 star; start 1 2 3; %s 3; %s 3; start 4; %s 3 4",
		"two origins": "cluster 3 star; start 1 2 3; settle; kill 1; start 1; %s 1; %s 1; start 4; %s 1 4",
		"no UDP":      "cluster 3 star noudp; start 1 2 3; %s 3; %s 3; start 4; %s 3 4",
		"two at once": "cluster 4 star; start 1 2 3 4; %s 3 4; %s 3 4; start 5 6; %s 3 5; onetwin 4 6",
	} {
		t.Run(name, func(t *testing.T) {
			testutil.ShortSample(t, "two nodes", "three nodes")
			playHistory(t,
				fmt.Sprintf(steps, "settle; wait 3; partition", "wait 45; replace", "wait 15; heal; onetwin"))
		})
	}
}

func TestTwinThatHasRunAloneIsReportedWhileBothRun(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		cluster := threesome(t, m, 1)
		m.split(addrD)
		twin := start(t, m, "n3", addrD, []string{cluster[0].addr}, nil)
		pass(2 * AloneAfter)

		m.heal()
		pass(10 * time.Second)
		for range 100 {
			want := []NameConflict{{"n3", addrD, cluster[2].addr}}
			if got := twin.NameConflicts(); !slices.Equal(got, want) {
				t.Fatalf("the twin reports %v, want %v", got, want)
			}
			if len(cluster[0].NameConflicts()) == 0 {
				t.Fatal("the twin's seed reports no conflict")
			}
			pass(3 * time.Second)
		}

		twin.Shutdown()
		eventually(t, 10*time.Second, "the conflict ends", func() bool { return len(cluster[0].NameConflicts()) == 0 })
	})
}

// reactLikeANode raises the epoch or exits, as the owner of a Swim has to.
func (p *probe) reactLikeANode(e Event) {
	switch {
	case e.Kind == EvGhost && p.incarnation().Less(e.Incarnation):
		raised := p.cfg.Tags
		raised.Incarnation.Epoch = e.Incarnation.Epoch + 1
		p.SetTags(raised)
	case e.Kind == EvConflict && e.Yield:
		go p.Shutdown()
	}
}

func (p *probe) hasExited() bool {
	return slices.ContainsFunc(p.events(EvConflict), func(e Event) bool { return e.Yield })
}

func (p *probe) currentTags() tags {
	p.Swim.mu.Lock()
	defer p.Swim.mu.Unlock()
	return p.localTags
}

// addReplacement adds a machine with the name of a lost one.
func (oc *operatedCluster) addReplacement(lost *operatedMachine) {
	number := len(oc.machines) + 1
	lost.hasHadTwin = true
	oc.machines = append(oc.machines, &operatedMachine{
		host: fmt.Sprint("n", number), name: lost.name, ip: fmt.Sprint("10.9.0.", number), isReplacement: true,
	})
}

// startAlone starts a node, and connects its machine only when it runs alone.
func (oc *operatedCluster) startAlone(m *operatedMachine) {
	oc.alter("startoffline", m)
	eventually(oc.t, time.Minute, "the node runs alone", func() bool { return len(m.node.events(EvJoined)) > 0 })
	m.isOff = false
}

// awaitTwins checks that the later of two nodes with one name exits. Twins with different origins
// and at most one common peer may be reported instead unless mustExit is set, and the operator then
// stops the later one.
func (oc *operatedCluster) awaitTwins(earlier, later *operatedMachine, mustExit bool) {
	for end := time.Now().Add(mergeLimit); time.Now().Before(end) && !later.node.hasExited(); {
		pass(200 * time.Millisecond)
	}

	hasExited := later.node.hasExited()
	isReported := slices.ContainsFunc(oc.machines, func(m *operatedMachine) bool {
		return m.node != nil && len(m.node.NameConflicts()) > 0
	})
	sharedPeers := 0
	for _, m := range oc.machines {
		if p := m.node; p != nil && earlier.node.sees(p.name, p.incarnation()) &&
			later.node.sees(p.name, p.incarnation()) {
			sharedPeers++
		}
	}

	switch {
	case hasExited:
		oc.t.Log("the later twin has exited")
	case !slices.Contains(oc.groupOf(earlier), later):
		oc.t.Log("the twins cannot find each other")
	case mustExit || sharedPeers > 1 || earlier.node.currentTags().sharesOriginWith(later.node.currentTags()):
		oc.t.Fatalf("twins: both nodes named %s still run after %v", later.name, mergeLimit)
	case !isReported:
		oc.t.Fatalf("twins: both nodes named %s run, and no node reports it", later.name)
	default:
		oc.t.Log("the twins are reported")
	}

	oc.end("stop", []*operatedMachine{later})
	if !hasExited {
		pass(foreignClusterTTL) // the nodes avoid another cluster for that long
	}
}

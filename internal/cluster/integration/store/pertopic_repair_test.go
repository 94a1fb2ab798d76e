package integration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/cluster"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

const (
	roomCount = 30
	// repairTime covers a round of comparisons, and the detection of a stalled disk.
	repairTime = 20 * time.Second
)

// publishToRooms publishes the text prefix+N to each room N.
func (w *diskWorld) publishToRooms(n *simtest.Node, prefix string) {
	c := w.join(n, 0, tenant)
	defer c.Disconnect()
	for i := range roomCount {
		c.publish(fmt.Sprint("app.room.", i), fmt.Sprint(prefix, i), nil)
	}
}

// expectTwoDisks checks that each event of publishToRooms is on exactly two disks besides the
// ignored ones.
func (w *diskWorld) expectTwoDisks(prefix string, ignored ...string) {
	w.T.Helper()
	for i := range roomCount {
		disks := slices.DeleteFunc(w.disksWith(fmt.Sprint(prefix, i)), func(name string) bool {
			return slices.Contains(ignored, name)
		})
		if len(disks) != 2 {
			w.T.Fatalf("the event %s%d is on %q", prefix, i, disks)
		}
	}
}

func (w *world) underReplicated() (topics int) {
	for _, n := range w.live {
		topics += stats(n).UnderReplicatedTopics
	}
	return topics
}

// storageFaults are the ways in which a node that is about to start can be unable to store synced
// topics.
var storageFaults = map[string]func(w *diskWorld, name string){
	"full disk": func(w *diskWorld, name string) {
		w.disks[name] = &durable.MemoryStorage{Err: errors.New("no space left on device")}
	},
	"stalled disk": func(w *diskWorld, name string) { w.isStalled[name] = true },
	"small budget": func(w *diskWorld, name string) { w.syncedBudget[name] = 1 },
}

func (w *diskWorld) repairDisk(name string) {
	w.disks[name].Err = nil
	w.resume(w.node(name))
	w.Advance(repairTime)
}

func TestCopiesThatAReloadHasDroppedReturn(t *testing.T) {
	for _, disks := range []int{0, 2} {
		w := newDiskWorld(t)
		w.option = map[string]int{"a": disks, "b": disks, "c": disks}
		w.with("a", "b", "c").publishToRooms(w.live[0], "e")
		b := w.node("b")
		typo := route.RealmTemplate{
			Pattern:     "tenant.*",
			RealmConfig: route.RealmConfig{Name: "tenant.*", Durable: true},
		}
		b.Later(0, func() { b.Cluster().ReloadRealms(nil, []route.RealmTemplate{typo}, nil) })
		w.Advance(time.Second)
		w.reload(b, disks)
		w.Advance(2 * repairTime)
		w.expectTwoDisks("e")
	}
}

func TestRepairSkipsANodeThatCannotStore(t *testing.T) {
	for name, inject := range storageFaults {
		t.Run(name, func(t *testing.T) {
			w := newDiskWorld(t)
			inject(w, "b")
			w.with("a", "b", "c", "d").publishToRooms(w.live[0], "e")
			lost := w.node("d")
			w.kill(lost)
			w.declareDead(lost)
			w.Advance(repairTime)
			w.expectTwoDisks("e", "b", "d")
			if n := stats(w.live[0]).UnderReplicatedTopics; n != 0 {
				t.Errorf("%d topics count as under-replicated", n)
			}
			w.repairDisk("b")
			w.expectTwoDisks("e", "d")
		})
	}
}

func TestEventsThatASmallNodeEvictsGetAStandIn(t *testing.T) {
	w := newDiskWorld(t)
	w.option = map[string]int{"a": 0, "b": 0, "c": 0}
	w.with("a", "b")
	w.budget = 4 << 10
	w.with("c").publishToRooms(w.live[0], "e")
	w.Advance(3 * repairTime)
	w.expectTwoDisks("e")
	evicted := stats(w.node("c")).Evicted
	w.Advance(repairTime)
	if later := stats(w.node("c")).Evicted; evicted == 0 || later != evicted {
		t.Errorf("c has evicted %d events, and later %d", evicted, later)
	}
}

func TestStandInAppliesTheLimits(t *testing.T) {
	for name, inject := range storageFaults {
		t.Run(name, func(t *testing.T) {
			w := newDiskWorld(t)
			w.events = 2
			inject(w, "c")
			w.with("a", "b", "c")
			for round := range 6 {
				w.publishToRooms(w.live[0], fmt.Sprint(round, "-"))
			}
			w.Advance(repairTime)
			w.expectTwoDisks("4-")
			for _, n := range w.live[:2] {
				for k, topic := range n.Cluster().TopicHistoryCopies {
					if len(topic.Records) != 2 {
						t.Fatalf("%s has %d events of %s", n.Name(), len(topic.Records), k.Topic)
					}
				}
			}
		})
	}
}

func TestSkippingDoesNotLowerTheRequiredZones(t *testing.T) {
	w := newDiskWorld(t).with("a1", "a2", "b1")
	w.publishToRooms(w.live[0], "e")
	if n := w.underReplicated(); n != 0 {
		t.Fatalf("%d topics of a healthy cluster count as under-replicated", n)
	}
	w.fill(w.node("b1"))
	p := w.begin(w.live[0], "withheld")
	w.expectWithheld(p, repairTime)
	if n := stats(w.live[0]).UnderReplicatedTopics; n != roomCount {
		t.Fatalf("%d of %d topics count as under-replicated", n, roomCount)
	}
	w.repairDisk("b1")
	w.expectPublished(p, 0)
	w.expectTwoDisks("e")
	if n := w.underReplicated(); n != 0 {
		t.Fatalf("%d topics still count as under-replicated", n)
	}
}

func TestSingleCopyIsCountedOnlyWhileANodeIsAbsent(t *testing.T) {
	w := newDurableWorld(t, five, "a")
	w.publishVia(w.live[0], "event")
	counts := []int{w.underReplicated()}
	b := w.start("b")
	w.kill(b)
	w.declareDead(b)
	counts = append(counts, w.underReplicated())
	w.start("b")
	counts = append(counts, w.underReplicated())
	if !slices.Equal(counts, []int{0, 1, 0}) {
		t.Errorf("the under-replicated counts alone, with b dead and with b back are %v, want [0 1 0]", counts)
	}
}

func (w *diskWorld) expectReady(name string, want bool) {
	w.T.Helper()
	r := w.node(name).Sample().Readiness
	if r.Ready != want || (!want && !strings.Contains(r.Reason, "cannot store its share")) {
		w.T.Fatalf("%s has the readiness %+v", name, r)
	}
}

func TestStartingNodeStaysUnreadyWithoutItsShare(t *testing.T) {
	for name, inject := range storageFaults {
		t.Run(name, func(t *testing.T) {
			w := newDiskWorld(t).with("a", "b")
			w.publishToRooms(w.live[0], "e")
			inject(w, "c")
			w.boot("c")
			w.Advance(90 * time.Second)
			w.expectReady("c", false)
			w.repairDisk("c")
			w.expectReady("c", name != "small budget")
			w.expectTwoDisks("e")
		})
	}
}

func TestSettingLetsANodeStartWithoutItsShare(t *testing.T) {
	w := newDiskWorld(t).with("a", "b")
	w.publishToRooms(w.live[0], "e")
	configure := w.Configure
	w.Configure = func(c *simnode.Config) {
		configure(c)
		c.Config = func(cfg *config.Config) { cfg.Cluster.ReadyWithoutHistories = true }
	}
	storageFaults["full disk"](w, "c")
	w.with("c").expectReady("c", true)
}

func TestFullDiskThatLacksNothingDoesNotAffectReadiness(t *testing.T) {
	w := newDiskWorld(t).with("a", "b", "c")
	w.publishToRooms(w.live[0], "e")
	w.Advance(time.Second)
	w.fill(w.node("c"))
	w.kill(w.node("c"))
	w.with("c").expectReady("c", true)
	w.publishToRooms(w.live[0], "later")
	w.Advance(repairTime)
	w.expectReady("c", true)
}

func TestClusterWithFullDisksRestarts(t *testing.T) {
	w := newDiskWorld(t)
	for _, name := range []string{"a", "b"} { // each disk gets an event that the other lacks
		w.option[name] = 1
		n := w.with(name).node(name)
		w.publishVia(n, name)
		w.fill(n)
		w.kill(n)
	}
	w.with("a", "b").Advance(repairTime)
	if !slices.ContainsFunc(w.live, func(n *simtest.Node) bool { return n.Sample().Readiness.Ready }) {
		t.Fatal("the nodes wait for each other")
	}
	expect(t, w.readRoom(w.live[0]).texts(), "a", "b")
}

func TestHandoverCountsTheDiskOfTheLeavingNode(t *testing.T) {
	for _, c := range []struct {
		name                  string
		peers, full, draining []string
		fails                 bool
	}{
		{name: "one peer", peers: []string{"b1"}},
		{name: "one healthy peer", peers: []string{"b1", "c1"}, full: []string{"c1"}},
		{name: "no healthy peer", peers: []string{"b1", "c1"}, full: []string{"b1", "c1"}, fails: true},
		{name: "no other healthy zone", peers: []string{"a2", "b1"}, full: []string{"b1"}, fails: true},
		{name: "all peers drain", peers: []string{"b1"}, full: []string{"b1"}, draining: []string{"b1"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newDiskWorld(t).with("a1").with(c.peers...)
			leaver := w.live[0]
			w.publishToRooms(leaver, "e")
			for _, name := range c.full {
				w.fill(w.node(name))
			}
			for _, name := range c.draining {
				w.node(name).SetLeaving()
			}
			w.stop(leaver)
			if err := leaver.Cluster().HandoverError(); errors.Is(err, cluster.ErrHandoverFailed) != c.fails {
				t.Errorf("the error is %v", err)
			}
		})
	}
}

func TestFailedHandoverLeavesANoticeUntilTheNodeIsForgotten(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b")
	leaver := w.live[0]
	survivor := w.live[1]
	for _, kind := range []wire.RequestKind{wire.RequestTopicPush, wire.RequestTopicHandover} {
		survivor.Cluster().Mesh().RemoveHandler(kind)
	}
	w.join(leaver, 0, tenant).send(wamp.Publish, dict{}, room, []string{"lost"})
	w.Run()
	w.stop(leaver)
	if err := leaver.Cluster().HandoverError(); !errors.Is(err, cluster.ErrHandoverFailed) {
		t.Fatalf("the error is %v", err)
	}
	w.declareDead(leaver)
	w.Advance(2 * time.Minute)
	w.expectAbsent(survivor, "a")
	w.forget(survivor, "a")
	w.expectWhole()
}

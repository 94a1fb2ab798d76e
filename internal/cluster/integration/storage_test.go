package integration

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/auth/revocation"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/cluster/revocations"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/route"
	"kleeblatt/internal/store/boltstore"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

// durableWorld is a cluster whose disks outlive its nodes. realm1 and tenant.* are durable, and
// each topic below room. has a history of three events. In realm1, so does the topic log.
type durableWorld struct {
	*simtest.TenantWorld
	disks   map[string]*durable.MemoryStorage
	running map[string]int // the index in Nodes
	alarms  map[string]*alarm.Tracker
	stalled map[string][]func() // the jobs of the disks that have an entry
	change  func(*simnode.Config)
}

func newDurableWorld(t *testing.T, names ...string) *durableWorld {
	w := &durableWorld{
		TenantWorld: &simtest.TenantWorld{
			World:   simtest.NewWorld(t, 2),
			Clients: map[*simtest.Loop]map[transport.ConnID]*simtest.Tenant{},
		},
		disks: map[string]*durable.MemoryStorage{}, running: map[string]int{},
		alarms: map[string]*alarm.Tracker{}, stalled: map[string][]func(){},
	}
	w.Skew = map[string]time.Duration{}
	w.Configure = func(c *simnode.Config) {
		name := c.Name
		c.Incarnation = gossip.Incarnation{Epoch: uint64(len(w.Nodes) + 1), Nonce: 1}
		c.Realms = []string{"realm1", "tenant.*"}
		c.Durable = true
		c.Storage = w.disks[name]
		c.RetainFor = 24 * time.Hour
		c.TokenLifetimes = map[string]time.Duration{"tenant.*": time.Hour}
		c.Histories = []route.HistoryConfig{{Topic: "log", Events: 3}}
		c.TopicHistories = route.TopicHistories{
			{Match: wamp.Prefix, Pattern: "room.", TopicLimits: route.TopicLimits{Events: 3, MaxAge: 24 * time.Hour}},
		}
		c.Commit = func(job func()) {
			if jobs, stalled := w.stalled[name]; stalled {
				w.stalled[name] = append(jobs, job)
			} else {
				job()
			}
		}
		if w.change != nil {
			w.change(c)
		}
	}
	w.start(names...)
	return w
}

// boot starts nodes at the same moment.
func (w *durableWorld) boot(names ...string) {
	for _, name := range names {
		if w.disks[name] == nil {
			w.disks[name] = new(durable.MemoryStorage)
		}
		if _, set := w.Skew[name]; !set {
			w.Skew[name] = today
		}
		n := w.Start(name, 2)
		w.Restore(n)
		for _, other := range w.names() {
			w.SetMember(n, w.node(other), true)
			w.SetMember(w.node(other), n, true)
		}
		w.running[name], w.alarms[name] = len(w.Nodes)-1, new(alarm.Tracker)
		w.alarms[name].Update(n.Sample().Facts())
	}
	w.Run()
}

// start starts nodes one after the other, and lets each exchange its data with the others.
func (w *durableWorld) start(names ...string) {
	for _, name := range names {
		w.boot(name)
		w.Advance(8 * time.Second)
	}
}

func (w *durableWorld) names() []string { return slices.Sorted(maps.Keys(w.running)) }

func (w *durableWorld) node(name string) *simtest.Node { return w.Nodes[w.running[name]] }

// crash cuts the power of nodes at the same moment. Without names, it cuts that of all.
func (w *durableWorld) crash(names ...string) {
	if names == nil {
		names = w.names()
	}
	w.Loops = slices.DeleteFunc(w.Loops, func(l *simtest.Loop) bool { return slices.Contains(names, l.Node.Name()) })
	for _, name := range names {
		n := w.node(name)
		delete(w.running, name)
		delete(w.stalled, name)
		w.Kill(n)
		for _, other := range w.names() {
			w.SetMember(w.node(other), n, false)
		}
	}
	w.Run()
}

// stop shuts nodes down in good order, at the same moment.
func (w *durableWorld) stop(names ...string) {
	var nodes []*simtest.Node
	for _, name := range names {
		nodes = append(nodes, w.node(name))
	}
	for _, step := range []func(*simtest.Node){func(n *simtest.Node) {
		n.Leave(0)
	}, (*simtest.Node).Drain, (*simtest.Node).Retire} {
		for _, n := range nodes {
			step(n)
		}
		w.Advance(10 * time.Millisecond)
	}
	w.crash(names...)
	for _, n := range nodes {
		if err := n.Cluster().FlushStorage(); err != nil {
			w.T.Fatal(err)
		}
	}
}

func (w *durableWorld) publish(node, realm, options, topic string, values ...string) {
	w.T.Helper()
	c := w.Join(w.running[node], realm)
	for _, value := range values {
		c.Must("[17,", `[16,1,{"acknowledge":true%s},%q,[%q]]`, options, topic, value)
	}
	c.Leave()
}

func (w *durableWorld) retain(node, topic, value string) {
	w.T.Helper()
	w.publish(node, "realm1", `,"retain":true`, topic, value)
}

// expect checks the retained events below t. on all nodes.
func (w *durableWorld) expect(want string) {
	w.T.Helper()
	for _, name := range w.names() {
		expiryWorld{w.TenantWorld}.expect(want, w.running[name])
	}
}

var (
	subscribedID = regexp.MustCompile(`\[33,1,(\d+)\]`)
	historyValue = regexp.MustCompile(`"args":\["(\w+)"\]`)
)

// expectHistory checks the history of a topic in realm1 on all nodes.
func (w *durableWorld) expectHistory(topic, want string) {
	w.T.Helper()
	for _, name := range w.names() {
		c := w.Join(w.running[name], "realm1")
		id := subscribedID.FindStringSubmatch(c.Must("[33,", `[32,1,{},%q]`, topic))[1]
		var got []string
		for _, m := range historyValue.FindAllStringSubmatch(
			c.Must("[50,", `[48,2,{},%q,[%s]]`, wamp.ProcedureGetEvents, id), -1) {
			got = append(got, m[1])
		}
		c.Leave()
		if strings.Join(got, " ") != want {
			w.T.Errorf("the history of %s on %s is %q, want %q", topic, name, got, want)
		}
	}
}

const rooms = 8 // enough for every pair of three nodes to keep some

// fill creates state of every kind, and expectFilled checks it.
func (w *durableWorld) fill(node string) {
	w.T.Helper()
	w.retain(node, "t.1", "old")
	w.retain(node, "t.1", "one")
	w.retain(node, "t.2", "cleared")
	w.node(node).Later(0, func() {
		c := w.node(node).Cluster()
		c.ClearRetained("realm1", "t.2", 0)
		c.Revoke(joe, func(revocations.Result) {})
	})
	w.publish(node, "realm1", "", "log", "1", "2", "3", "4")
	for i := range rooms {
		w.publish(node, "realm1", "", fmt.Sprint("room.", i), "1", "2", "3", "4")
	}
}

var joe = revocation.Key{Realm: "tenant.x", Kind: revocation.User, ID: "joe"}

func (w *durableWorld) expectFilled() {
	w.T.Helper()
	w.expect("one")
	w.expectHistory("log", "2 3 4")
	for i := range rooms {
		w.expectHistory(fmt.Sprint("room.", i), "2 3 4")
	}
	for _, name := range w.names() {
		if n := w.node(name); !n.Realms().Revoked(joe.Realm, &auth.Principal{
			AuthID:       joe.ID,
			AuthProvider: auth.ProviderToken,
		}) || n.Cluster().Retention().Stats().Tombstones != 1 {
			w.T.Errorf("%s lacks the revocation or the tombstone", name)
		}
	}
}

// expectAlarms checks the names of the alarms about a node's storage.
func (w *durableWorld) expectAlarms(name, want string) {
	w.T.Helper()
	w.alarms[name].Update(w.node(name).Sample().Facts())
	var got []string
	for _, a := range w.alarms[name].Alarms() {
		if a.Name == "disk_behind" || a.Name == "store_set_aside" {
			got = append(got, a.Name)
		}
	}
	if strings.Join(got, " ") != want {
		w.T.Errorf("%s has the alarms %q, want %q", name, got, want)
	}
}

func TestWholeClusterRestart(t *testing.T) {
	t.Parallel()
	for how, end := range map[string]func(*durableWorld){
		"power cut": func(w *durableWorld) {
			w.Advance(durable.CommitDelay)
			w.crash()
		},
		"stop together": func(w *durableWorld) { w.stop("a", "b", "c") },
		"stop in turn": func(w *durableWorld) {
			w.stop("b")
			w.stop("a")
			w.stop("c")
		},
	} {
		for _, order := range []string{"a b c", "c a b", "b c a", "together"} {
			t.Run(how+"/"+order, func(t *testing.T) {
				testutil.ShortSample(t, "power cut/a b c",
					"power cut/together", "stop together/c a b", "stop in turn/b c a")
				w := newDurableWorld(t, "a", "b", "c")
				w.fill("a")
				for range 2 {
					end(w)
					if order == "together" {
						w.boot("a", "b", "c")
					} else {
						w.start(strings.Fields(order)...)
					}
					w.expectFilled()
				}
				w.expectAlarms("a", "")
			})
		}
	}
}

func TestAnyOneDiskMayBeLost(t *testing.T) {
	t.Parallel()
	for _, lost := range []string{"a", "b", "c"} {
		w := newDurableWorld(t, "a", "b", "c")
		w.fill("a")
		w.Advance(time.Minute)
		w.crash()
		delete(w.disks, lost)
		w.boot("a", "b", "c")
		w.expectFilled()
		w.Advance(time.Second)
		w.crash()
		w.start(lost) // it has been refilled
		w.expect("one")
	}
}

func TestTemplatedRealmIsLoaded(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t)
	w.change = func(c *simnode.Config) { c.TokenLifetimes = nil }
	w.start("a")
	w.publish("a", "tenant.x", `,"retain":true`, "t.1", "kept")
	w.stop("a")
	w.start("a")
	w.Advance(time.Hour)
	w.Join(w.running["a"], "tenant.x").Must(`["kept"]`, `[32,1,{"get_retained":true},"t.1"]`)
}

// twoOrders runs a test in which node c has been off with an outdated disk, and starts last or
// first.
func twoOrders(t *testing.T, before, meanwhile, after func(*durableWorld)) {
	t.Parallel()
	for _, order := range [][]string{{"a", "c"}, {"c", "a"}} {
		w := newDurableWorld(t, "a", "c")
		before(w)
		w.stop("c")
		meanwhile(w)
		w.Advance(time.Minute)
		w.crash()
		w.start(order...)
		after(w)
		w.crash()
		w.start("c") // its disk is up to date now
		after(w)
	}
}

func TestOldDiskDoesNotUndoAClear(t *testing.T) {
	twoOrders(t, func(w *durableWorld) {
		w.retain("c", "t.1", "cleared")
		w.publish("c", "realm1", `,"retain":true,"exclude_authid":["x"]`, "t.1", "filtered")
		w.retain("c", "t.2", "kept")
	}, func(w *durableWorld) { expiryWorld{w.TenantWorld}.clear(w.running["a"], "t.1") }, func(w *durableWorld) {
		w.expect("kept")
	})
}

func TestOldDiskDoesNotUndoAnEarlyExpiry(t *testing.T) {
	twoOrders(t, func(w *durableWorld) { w.retain("c", "t.1", "version1") },
		func(w *durableWorld) { w.publish("a", "realm1", `,"x_retain_for":1000`, "t.1", "version2") },
		func(w *durableWorld) { w.expect("") })
}

func TestOldDiskDoesNotDisplaceNewerHistory(t *testing.T) {
	each := func(f func(w *durableWorld, topic string)) func(*durableWorld) {
		return func(w *durableWorld) {
			f(w, "log")
			f(w, "room.1")
		}
	}
	twoOrders(t, each(func(w *durableWorld, topic string) { w.publish("c", "realm1", "", topic, "1", "2", "3") }),
		each(func(w *durableWorld, topic string) { w.publish("a", "realm1", "", topic, "4", "5", "6", "7", "8", "9") }),
		each(func(w *durableWorld, topic string) { w.expectHistory(topic, "7 8 9") }))
}

func TestEventsExpireWhileAllNodesAreOff(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a")
	w.fill("a")
	w.stop("a")
	w.Advance(25 * time.Hour)
	w.boot("a")
	w.expect("")
	w.expectHistory("room.1", "")
	w.Advance(61 * time.Second)
	// the clock, the settings, the horizon, and the history without max_age
	if left := w.disks["a"].Records(); len(left) != 3+3 {
		t.Errorf("the disk still has %q", left)
	}
}

func TestBootWithAWrongClock(t *testing.T) {
	t.Parallel()
	for _, clock := range []time.Duration{0, yearsAhead} {
		for _, peers := range [][]string{nil, {"b", "c"}} {
			t.Run(fmt.Sprint(clock, peers), func(t *testing.T) {
				w := newDurableWorld(t, append([]string{"a"}, peers...)...)
				w.fill("a")
				w.Advance(time.Second)
				w.crash()
				w.Skew["a"] = clock
				w.start("a")
				w.expect("one")
				w.start(peers...)
				w.Advance(time.Minute)
				if peers != nil {
					w.Advance(10 * time.Minute) // the peers outvote it for good
				}
				w.expectFilled()
				for _, value := range []string{"wrong", "corrected"} {
					w.retain("a", "t.1", value)
					w.publish("a", "realm1", "", "room.1", value)
					w.expect(value)
					w.stop("a")
					w.Skew["a"] = today
					w.start("a")
					w.expect(value)
				}
				w.expectHistory("room.1", "4 wrong corrected")
			})
		}
	}
}

func TestEmptyNodeWithAClockAheadDeletesNothing(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a", "b")
	w.fill("a")
	w.Skew["c"] = yearsAhead
	w.Latency = 5 * time.Millisecond
	w.start("c")
	w.Latency = 0
	w.Advance(2 * time.Minute)
	w.expectFilled()
}

func TestClusterThatStoresNothingRestartsWithoutAllPeers(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a", "b", "c")
	w.crash()

	w.change = func(c *simnode.Config) { c.ExpectedPeers = 2 }
	w.boot("a", "b")
	w.Advance(time.Second)

	if r := w.node("a").Readiness(); !r.Ready {
		t.Errorf("a node with an intact store without records waits for a third node: %+v", r)
	}
}

func TestFirstNodeWithoutDataWaitsForItsPeers(t *testing.T) {
	t.Parallel()
	for _, damaged := range []bool{false, true} {
		w := newDurableWorld(t, "a", "b", "c")
		w.retain("a", "t.1", "one")
		w.Advance(time.Second)
		w.crash()
		w.change = func(c *simnode.Config) { c.ExpectedPeers = 2 }
		delete(w.disks, "b")
		w.disks["a"].SimulateDamage(func(durable.Record) bool { return true })
		w.disks["a"].Damaged = damaged
		w.boot("a", "b")
		w.Advance(9 * time.Second)
		if w.node("a").Readiness().Ready || w.node("b").Readiness().Ready {
			t.Fatal("a node serves clients before the only one with data is back")
		}
		w.boot("c")
		w.expect("one")
		w.expectAlarms("a", map[bool]string{true: "store_set_aside"}[damaged])

		w.crash()
		w.boot("d")
		w.Advance(10 * time.Second)
		if w.node("d").Readiness().Reason != cluster.ReasonPartial {
			t.Errorf("after the join timeout: %+v", w.node("d").Readiness())
		}
		w.start("c")
		w.expect("one")
	}
}

func TestDiskStallDoesNotDelayTheNode(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a", "b")
	w.stalled["a"] = nil
	for i := range 30 {
		w.retain("a", "t.1", fmt.Sprint(i))
		w.Advance(100 * time.Millisecond)
		w.expect(fmt.Sprint(i))
		w.expectAlarms("a", map[bool]string{true: "disk_behind"}[i >= 17])
	}
	if r := w.node("b").Cluster().Report().Peers[0]; r.Suspected != 0 || r.State != gossip.Reachable ||
		len(w.stalled["a"]) != 1 {
		t.Errorf("b sees a as %+v, and %d commits are waiting", r, len(w.stalled["a"]))
	}
	w.stalled["a"][0]()
	delete(w.stalled, "a")
	w.Advance(time.Minute)
	w.expectAlarms("a", "")
	w.crash()
	w.start("a")
	w.expect("29")
}

func TestNodeCatchesUpAfterDiskFaults(t *testing.T) {
	t.Parallel()
	for alarms, fault := range map[string]func(*durable.MemoryStorage){
		"disk_behind": func(d *durable.MemoryStorage) { d.Err = syscall.ENOSPC },
		"disk_behind store_set_aside": func(d *durable.MemoryStorage) {
			d.SimulateDamage(func(durable.Record) bool { return true })
		},
	} {
		w := newDurableWorld(t, "a")
		w.fill("a")
		w.Advance(time.Second)
		fault(w.disks["a"])
		w.retain("a", "t.1", "during")
		w.Advance(time.Minute)
		w.retain("a", "t.1", "one")
		w.expectAlarms("a", alarms)
		w.disks["a"].Err = nil
		w.Advance(5 * time.Second)
		w.crash()
		w.start("a")
		w.expectFilled()
		w.publish("a", "realm1", "", "log", "5")
		w.stop("a")
		w.start("a")
		w.expectHistory("log", "3 4 5")
	}
}

func TestRealmStopsBeingDurable(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a")
	restart := func(change func(*simnode.Config)) {
		w.stop("a")
		w.change = change
		w.start("a")
	}
	w.fill("a")
	restart(func(c *simnode.Config) { c.Durable = false })
	w.expect("")
	w.retain("a", "t.3", "volatile")
	restart(nil)
	w.expectFilled()

	restart(func(c *simnode.Config) { c.Realms = []string{"realm1"} })
	w.expect("one")
	w.expectAlarms("a", "store_set_aside")
	restart(nil)
	w.expectAlarms("a", "")
	if w.node("a").Cluster().Revocations().Len() != 0 || w.disks["a"].SetAsideCount != 1 {
		t.Error("the records of the removed template were not set aside")
	}

	w.node("a").Later(0, func() { w.node("a").Cluster().ReloadRealms([]route.RealmConfig{{Name: "other"}}, nil, nil) })
	w.Run()
	w.Advance(time.Second)
	if len(w.disks["a"].Records()) != 3 || w.disks["a"].SetAsideCount != 2 {
		t.Errorf("after a reload without the realm, the disk has %q", w.disks["a"].Records())
	}
}

func TestReloadAddsADurableRealm(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a")
	w.retain("a", "t.1", "earlier")
	w.change = func(c *simnode.Config) {
		c.Realms = []string{"other"}
		c.Durable = false
	}
	w.start("b")
	w.node("b").Later(0, func() {
		w.node("b").Cluster().ReloadRealms(
			[]route.RealmConfig{{Name: "realm1", Durable: true, RetainFor: 24 * time.Hour}}, nil, nil)
	})
	w.Run()
	w.Advance(time.Second)
	w.retain("a", "t.2", "later")
	w.Advance(time.Second)
	w.crash()
	w.change = nil
	w.start("b")
	w.expect("earlier later")
}

func TestRestoreReachesAllNodes(t *testing.T) {
	t.Parallel()
	source := newDurableWorld(t, "a")
	source.fill("a")
	snapshot, err := source.node("a").Cluster().Backup()
	if err != nil {
		t.Fatal(err)
	}
	source.retain("a", "t.1", "later")
	for _, target := range []string{"x", "y", "z"} {
		w := newDurableWorld(t, "x", "y", "z")
		var result cluster.MergeResult
		w.node(target).Later(0, func() {
			records := append(durable.SortByKey(snapshot()),
				durable.Record{Key: durable.Key(durable.KindRetained, "other", "t "), Value: "?"})
			w.node(target).Cluster().Restore(records, func(r cluster.MergeResult) { result = r })
		})
		w.Run()
		w.Advance(2 * time.Second)
		if result != (cluster.MergeResult{Merged: 2 + 1 + 3 + 3*rooms, Skipped: 1, SkippedRealm: "other"}) {
			t.Errorf("the result is %+v", result)
		}
		w.crash(target)
		w.expectFilled()
		w.crash()
		w.boot("x", "y", "z")
		w.expectFilled()
	}
}

// Half of the topics are overwritten every hour, and the others are new and expire after a day.
//
// The file grows in steps of a quarter. bbolt picks free pages in random order, so fragmentation
// varies by about 5 % between runs. The value sizes keep that range between two steps.
func TestAWeekOfOverwritesLeavesTheFileBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	store := boltstore.New(t.TempDir(), "")
	defer store.Close()
	w := newDurableWorld(t)
	w.change = func(c *simnode.Config) { c.Storage = store }
	w.start("a")
	var afterTwoDays int64
	for hour := range 7 * 24 {
		value := strings.Repeat("x", 1200+hour%7*300)
		for i := range 4 {
			w.retain("a", fmt.Sprint("t.", i), value)
			w.retain("a", fmt.Sprintf("t.%d.%d", hour, i), value)
			w.publish("a", "realm1", "", fmt.Sprintf("room.%d.%d", hour, i), value)
			w.publish("a", "realm1", "", "log", value)
		}
		w.Advance(time.Hour)
		if hour == 48 {
			afterTwoDays = store.Size()
		}
	}
	if s := w.node("a").Cluster().Report().Storage; s.Bytes > afterTwoDays || s.Bytes == 0 || s.Failures > 0 {
		t.Errorf("the file had %d bytes after two days, and now: %+v", afterTwoDays, s)
	}
}

package integration

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

// plainRoom has a history without the option disks in a diskWorld.
const plainRoom = "app.plain.1"

// diskWorld is a durable cluster whose rooms have the option disks. A name such as a1 puts a node
// into zone a, and a single letter into none.
type diskWorld struct {
	*world
	events       int            // the option per_topic
	option       map[string]int // the option disks of the nodes on which it is not 2
	syncedBudget map[string]int
	isStalled    map[string]bool
	stalledJobs  map[string]func()
}

func newDiskWorld(t *testing.T) *diskWorld {
	w := &diskWorld{
		world: newWorld(t, route.TopicLimits{}, 0), events: 100,
		option: map[string]int{}, syncedBudget: map[string]int{}, isStalled: map[string]bool{},
		stalledJobs: map[string]func(){},
	}
	w.disks = map[string]*durable.MemoryStorage{}
	configure := w.Configure
	w.Configure = func(c *simnode.Config) {
		configure(c)
		name := c.Name
		c.Zone = name[:len(name)-1]
		c.TopicHistories = w.histories(name)
		c.Config = func(cfg *config.Config) {
			cfg.Limits.HistoryBytes = w.budget
			cfg.Limits.SyncedHistoryBytes = w.syncedBudget[name]
		}
		c.Commit = func(job func()) {
			if w.isStalled[name] {
				w.stalledJobs[name] = job
			} else {
				job()
			}
		}
	}
	return w
}

func (w *diskWorld) histories(name string) route.TopicHistories {
	disks, isSet := w.option[name]
	if !isSet {
		disks = 2
	}
	limits := route.TopicLimits{Events: w.events, MaxAge: 24 * time.Hour}
	return route.TopicHistories{
		{Match: wamp.Prefix, Pattern: "app.room.", TopicLimits: limits, Disks: disks},
		{Match: wamp.Prefix, Pattern: "app.plain.", TopicLimits: limits},
	}
}

func (w *diskWorld) with(names ...string) *diskWorld {
	for _, name := range names {
		w.boot(name)
	}
	w.Advance(3 * time.Second)
	return w
}

func (w *diskWorld) node(name string) *simtest.Node {
	return w.live[slices.IndexFunc(w.live, func(n *simtest.Node) bool { return n.Name() == name })]
}

// reload sets the option disks of a running node.
func (w *diskWorld) reload(n *simtest.Node, disks int) {
	w.option[n.Name()] = disks
	c := route.RealmConfig{Name: "realm1", Durable: true, TopicHistories: w.histories(n.Name())}
	template := route.RealmTemplate{Pattern: "tenant.*", RealmConfig: c}
	template.Name = template.Pattern
	n.Later(0, func() { n.Cluster().ReloadRealms([]route.RealmConfig{c}, []route.RealmTemplate{template}, nil) })
	w.Advance(2 * time.Second)
}

// placeRoom publishes the event "first", and returns the room's two replicas and the other nodes.
func (w *diskWorld) placeRoom() (replicas, others []*simtest.Node) {
	w.publishVia(w.live[0], "first")
	w.Advance(time.Second)
	replicas = w.holders()
	if len(replicas) != 2 {
		w.T.Fatalf("%d nodes hold the room", len(replicas))
	}
	return replicas, slices.DeleteFunc(slices.Clone(w.live), func(n *simtest.Node) bool {
		return slices.Contains(replicas, n)
	})
}

func (w *diskWorld) stall(nodes ...*simtest.Node) {
	for _, n := range nodes {
		w.isStalled[n.Name()] = true
	}
}

// finishCommit lets a stalled disk finish the commit that it has begun.
func (w *diskWorld) finishCommit(n *simtest.Node) {
	if job := w.stalledJobs[n.Name()]; job != nil {
		delete(w.stalledJobs, n.Name())
		job()
	}
	w.Run()
}

func (w *diskWorld) resume(n *simtest.Node) {
	delete(w.isStalled, n.Name())
	w.finishCommit(n)
}

func (w *diskWorld) fill(nodes ...*simtest.Node) {
	for _, n := range nodes {
		w.disks[n.Name()].Err = errors.New("no space left on device")
	}
}

// cutPower ends all nodes without their running commits, and starts them again. The named disks are
// lost.
func (w *diskWorld) cutPower(lostDisks ...string) {
	var names []string
	for _, n := range slices.Clone(w.live) {
		names = append(names, n.Name())
		w.isStalled[n.Name()] = true
	}
	for _, n := range slices.Clone(w.live) {
		w.kill(n)
		w.disks[n.Name()].Err = nil
	}
	clear(w.isStalled)
	clear(w.stalledJobs)
	for _, name := range lostDisks {
		delete(w.disks, name)
	}
	w.with(names...)
}

// disksWith returns the sorted names of the nodes whose disks have an event with this text.
func (w *diskWorld) disksWith(text string) (names []string) {
	for name, disk := range w.disks {
		if slices.ContainsFunc(disk.Records(), func(r durable.Record) bool {
			kind, _, _ := durable.ParseKey(r.Key)
			return kind == durable.KindTopicEvent && strings.Contains(r.Value, `"`+text+`"`)
		}) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// publication is an acknowledged PUBLISH that may not have its response yet.
type publication struct {
	client  *client
	request int
	text    string
}

func (c *client) begin(topic, text string, options dict) publication {
	all := dict{"acknowledge": true}
	for k, v := range options {
		all[k] = v
	}
	p := publication{c, c.send(wamp.Publish, all, topic, []string{text}), text}
	c.w.Run()
	return p
}

// begin publishes to the room in a new session.
func (w *diskWorld) begin(n *simtest.Node, text string) publication {
	return w.join(n, 1, tenant).begin(room, text, nil)
}

func (p publication) response() message { return p.client.responses[p.request] }

// expectWithheld checks that a publication gets no response for some time.
func (w *diskWorld) expectWithheld(p publication, d time.Duration) {
	w.T.Helper()
	w.Advance(d)
	if m := p.response(); m != nil {
		w.T.Fatalf("%q got %v, and is on the disks %q", p.text, m, w.disksWith(p.text))
	}
}

// expectPublished checks that a publication is acknowledged within some time, and is then on disks
// in two zones.
func (w *diskWorld) expectPublished(p publication, within time.Duration) {
	w.T.Helper()
	for end := w.Now + int64(within); p.response() == nil && w.Now < end; {
		w.Advance(5 * time.Millisecond)
	}
	disks := w.disksWith(p.text)
	zones := slices.CompactFunc(slices.Clone(disks), func(a, b string) bool { return len(a) > 1 && a[0] == b[0] })
	if !p.response().is(wamp.Published) || len(zones) < 2 {
		w.T.Fatalf("%q got %v after %v, and is on the disks %q", p.text, p.response(), within, disks)
	}
}

func (w *diskWorld) expectRefused(p publication, uri, cause string) {
	w.T.Helper()
	if m := p.response(); !m.is(wamp.Error) || m[4] != uri || !strings.Contains(m[5].([]any)[0].(string), cause) {
		w.T.Fatalf("got %v, want %s because of %q", m, uri, cause)
	}
}

func (w *diskWorld) expectCause(n *simtest.Node, want string) {
	w.T.Helper()
	if got := stats(n).WithheldCause; !strings.HasSuffix(got, want) || (want == "" && got != "") {
		w.T.Fatalf("%s withholds acknowledgements because of %q, want %q", n.Name(), got, want)
	}
}

// deletingStorage commits only deletions while it is full, as package boltstore may.
type deletingStorage struct {
	durable.Storage
	isFull *bool
}

func (s deletingStorage) Commit(changes []durable.Record) error {
	if !*s.isFull {
		return s.Storage.Commit(changes)
	}
	deletions := slices.DeleteFunc(slices.Clone(changes), func(r durable.Record) bool { return r.Value != "" })
	return errors.Join(s.Storage.Commit(deletions), errors.New("the disk is full"))
}

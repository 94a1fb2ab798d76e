package integration

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"

	"pgregory.net/rapid"
)

// The seed is fixed, so every run checks the same histories. go test -rapid.seed=N checks others.
func init() { flag.Set("rapid.seed", "20261124") }

// claimWorld is a model of nodes that have only tables and gossip. Frames between two nodes stay in
// order, and the links take turns at random.
type claimWorld struct {
	t       *rapid.T
	rng     *rand.Rand
	now     int64
	nodes   []*claimNode
	links   map[[2]int]*claimLink
	healthy bool // no path has been lost and no barrier has timed out
	sess    uint64
}

type claimLink struct {
	up     bool
	frames [][]byte
}

type claimNode struct {
	w         *claimWorld
	index     int
	name      string
	realms    *route.Realms
	tables    *tables.Tables
	g         *gossip.Machine
	m         machine.Driver[gossip.Input, gossip.Effect]
	effects   []tables.Effect
	executing bool
	reached   []gossip.Effect
	skew      int64 // of its wall clock, milliseconds
	token     uint64
	pending   map[uint64]claimRequest
	holds     map[uint64]claimRequest // by session: REGISTERED, and neither left nor revoked
	refused   int
	revoked   int
}

type claimRequest struct {
	session   uint64
	procedure string
	invoke    wamp.Invoke
	left      bool
}

func newClaimWorld(t *rapid.T, count int, seed uint64) *claimWorld {
	w := &claimWorld{
		t:       t,
		rng:     rand.New(rand.NewPCG(seed, 1)),
		now:     int64(time.Hour),
		links:   map[[2]int]*claimLink{},
		healthy: true,
	}
	for i := range count {
		realms, err := route.NewRealms(route.RealmConfig{Name: "r"})
		if err != nil {
			t.Fatal(err)
		}
		n := &claimNode{
			w:       w,
			index:   i,
			name:    fmt.Sprint("n", i),
			realms:  realms,
			pending: map[uint64]claimRequest{},
			holds:   map[uint64]claimRequest{},
		}
		n.tables = tables.New(tables.Config{NodeName: n.name, Key: []byte("k"), Realms: realms})
		n.g = gossip.New(gossip.Config{
			Name:        n.name,
			Incarnation: gossip.Incarnation{Epoch: 1, Nonce: uint64(i + 1)},
			Rand:        w.rng.Uint64,
		})
		n.m = machine.Driver[gossip.Input, gossip.Effect]{Step: n.g.Step, Exec: n.exec}
		w.nodes = append(w.nodes, n)
	}
	w.each(func(a, b *claimNode) { w.links[[2]int{a.index, b.index}] = &claimLink{} })
	w.each(func(a, b *claimNode) {
		if a.index < b.index {
			w.connect(a, b)
		}
	})
	w.run(time.Second)
	return w
}

func (w *claimWorld) each(f func(a, b *claimNode)) {
	for _, a := range w.nodes {
		for _, b := range w.nodes {
			if a != b {
				f(a, b)
			}
		}
	}
}

func (w *claimWorld) connect(a, b *claimNode) {
	for _, x := range [][2]*claimNode{{a, b}, {b, a}} {
		if l := w.links[[2]int{x[0].index, x[1].index}]; !l.up {
			*l = claimLink{up: true}
			self := x[1].g.Self()
			x[0].feed(gossip.Input{Kind: gossip.InMember, Name: x[1].name, Incarnation: self.Incarnation, Alive: true})
			x[0].feed(gossip.Input{
				Kind:        gossip.InLink,
				Name:        x[1].name,
				Incarnation: self.Incarnation,
				Version:     self.Version,
				Up:          true,
			})
		}
	}
}

// partition drops the frames in flight between two nodes. Each suspects the other, and with failed
// membership also declares it dead.
func (w *claimWorld) partition(a, b *claimNode, failed bool) {
	w.healthy = false
	for _, x := range [][2]*claimNode{{a, b}, {b, a}} {
		if l := w.links[[2]int{x[0].index, x[1].index}]; l != nil && l.up {
			*l = claimLink{}
			x[0].feed(gossip.Input{Kind: gossip.InLinkSuspect, Name: x[1].name})
			if failed {
				x[0].feed(gossip.Input{Kind: gossip.InMember, Name: x[1].name, Incarnation: x[1].g.Self().Incarnation})
			}
		}
	}
}

func (w *claimWorld) healAll() {
	w.each(w.connect)
}

func (n *claimNode) feed(in gossip.Input) {
	in.Now = n.w.now
	n.m.Feed(in)
	n.execTables()
}

func (n *claimNode) exec(e *gossip.Effect) {
	slot := route.NodeSlot(0)
	peer := -1
	for i, o := range n.w.nodes {
		if o.name == e.Name {
			slot = route.NodeSlot(i + 1)
			peer = i
		}
	}
	switch e.Kind {
	case gossip.FxApplied:
		n.effects = n.tables.Applied(e.Token, n.effects)
	case gossip.FxBarrier:
		if e.Acked < e.Of {
			n.w.healthy = false
		}
		n.effects = n.tables.Barrier(e.Token, e.Acked, e.Of, n.effects)
	case gossip.FxRefusal:
		n.effects = n.tables.RefusedBy(e.Element, n.effects)
	case gossip.FxControl:
		if l := n.w.links[[2]int{n.index, peer}]; l.up {
			l.frames = append(l.frames, e.Bytes)
		}
	case gossip.FxAdd:
		var err error
		n.effects, err = n.tables.RemoteAdd(slot, e.Name, e.Element, n.effects)
		if err != nil {
			n.w.t.Fatal(err)
		}
	case gossip.FxRemove, gossip.FxUnroute:
		n.tables.RemoteRemove(slot, e.Name, e.Element)
	case gossip.FxReached:
		n.reached = append(n.reached, *e)
	case gossip.FxAlarm:
		n.w.t.Fatalf("gossip raised an unexpected alarm: %s", e.Text)
	}
}

func (n *claimNode) execTables() {
	if n.executing || n.m.Busy() {
		return
	}
	n.executing = true
	for i := 0; i < len(n.effects); i++ {
		switch e := n.effects[i]; e.Kind {
		case tables.TxPropose:
			n.feed(gossip.Input{Kind: gossip.InPropose, Add: e.Op.Add, Element: e.Op.Element, Token: e.Token})
		case tables.TxBarrier:
			n.feed(gossip.Input{
				Kind:  gossip.InBarrier,
				Token: e.Token,
				Until: n.w.now + e.Wait*int64(time.Millisecond),
			})
		case tables.TxRefuseClaim:
			n.feed(gossip.Input{Kind: gossip.InRefuse, Name: n.w.nodes[e.Node-1].name, Element: e.Op.Element})
		case tables.TxRegistrationRevoked:
			if _, ok := n.holds[e.Session]; !ok {
				n.w.t.Fatalf("%s: session %d loses what it does not have", n.name, e.Session)
			}
			delete(n.holds, e.Session)
			n.revoked++
		case tables.TxProposalResult:
			n.applied(&e)
		}
	}
	n.effects = n.effects[:0]
	n.executing = false
}

func (n *claimNode) applied(e *tables.Effect) {
	request := n.pending[e.Token]
	delete(n.pending, e.Token)
	switch {
	case e.Err != "":
		n.refused++
	case request.left:
		n.propose(route.OpUnregister, request, 0)
	default:
		n.holds[request.session] = request
		n.w.checkOwner(n, request)
	}
}

// checkOwner checks that no other session holds a new registration, unless a path has been lost.
func (w *claimWorld) checkOwner(n *claimNode, request claimRequest) {
	for _, o := range w.nodes {
		for _, h := range o.holds {
			if w.healthy && h.session != request.session && h.procedure == request.procedure &&
				(h.invoke != request.invoke || request.invoke == wamp.Single) {
				w.t.Fatalf("%s has registered %+v, %s has %+v", n.name, request, o.name, h)
			}
		}
	}
}

func (n *claimNode) propose(kind route.OpKind, request claimRequest, token uint64) {
	op := route.Op{Kind: kind, Realm: "r", URI: request.procedure, Session: request.session, Invoke: request.invoke}
	n.effects = n.tables.Propose(op, token, n.w.now/int64(time.Millisecond)+n.skew, n.effects)
	n.execTables()
}

func (n *claimNode) register(procedure string, invoke wamp.Invoke) {
	n.w.sess++
	n.token++
	request := claimRequest{session: n.w.sess, procedure: procedure, invoke: invoke}
	n.pending[n.token] = request
	n.propose(route.OpRegister, request, n.token)
}

// leave ends the node's oldest session.
func (n *claimNode) leave() {
	least := uint64(0)
	for s := range n.holds {
		if least == 0 || s < least {
			least = s
		}
	}
	if least != 0 {
		request := n.holds[least]
		delete(n.holds, least)
		n.propose(route.OpUnregister, request, 0)
		return
	}
	for token := range n.pending {
		if least == 0 || token < least {
			least = token
		}
	}
	if request, ok := n.pending[least]; ok && !request.left {
		request.left = true
		n.pending[least] = request
		n.propose(route.OpCancelRegister, request, 0)
	}
}

// turn ends a loop iteration, as Cluster.EndIteration does.
func (n *claimNode) turn() {
	n.feed(gossip.Input{Kind: gossip.InTick})
	n.tables.Commit()
	for _, e := range n.reached {
		n.feed(gossip.Input{Kind: gossip.InSettled, Name: e.Name, Incarnation: e.Incarnation, Version: e.Version})
	}
	n.reached = n.reached[:0]
	if at := n.tables.WakeAt(); at != 0 && n.w.now >= at {
		n.effects = n.tables.Tick(n.w.now, n.w.now/int64(time.Millisecond)+n.skew, n.g.Settled(), n.effects)
		n.execTables()
		n.tables.Commit()
	}
	n.m.Flush(func(out []gossip.Effect) []gossip.Effect { return n.g.Flush(n.w.now, out) })
	n.execTables()
}

// run advances the time, while the links deliver in random order.
func (w *claimWorld) run(d time.Duration) {
	for end := w.now + int64(d); w.now < end; w.now += int64(5 * time.Millisecond) {
		for _, at := range w.rng.Perm(len(w.nodes) * len(w.nodes)) {
			from := at / len(w.nodes)
			to := at % len(w.nodes)
			l := w.links[[2]int{from, to}]
			if l == nil || !l.up || w.rng.IntN(3) == 0 {
				continue
			}
			for k := w.rng.IntN(len(l.frames) + 1); k > 0 && len(l.frames) > 0; k-- {
				b := l.frames[0]
				l.frames = l.frames[1:]
				w.nodes[to].feed(gossip.Input{Kind: gossip.InControl, Name: w.nodes[from].name, Bytes: b})
			}
		}
		for _, n := range w.nodes {
			n.turn()
		}
	}
}

// holder is a session that has received REGISTERED, with the order of its claim.
type holder struct {
	order   uint64
	node    string
	session uint64
	invoke  wamp.Invoke
}

func (w *claimWorld) holders(procedure string) (all []holder) {
	for _, n := range w.nodes {
		r := n.realms.Get("r").Cell.Load().Dealer.Match([]byte(procedure))
		for s, h := range n.holds {
			if h.procedure != procedure {
				continue
			}
			c := r.Callee(0, s)
			if c == nil {
				w.t.Fatalf("%s has dropped %+v without a revocation", n.name, h)
			}
			all = append(all, holder{c.Order, n.name, s, h.invoke})
		}
	}
	slices.SortFunc(all, func(a, b holder) int {
		return cmp.Or(cmp.Compare(a.order, b.order), cmp.Compare(a.node, b.node), cmp.Compare(a.session, b.session))
	})
	return all
}

// survivors returns the holders that conflict resolution has to keep.
func survivors(all []holder) (left []holder) {
	for i, h := range all {
		if i == 0 || (h.invoke == all[0].invoke && h.invoke != wamp.Single) {
			left = append(left, h)
		}
	}
	return left
}

// Frames arrive in random order, and partitions come and heal. While no path is lost, at most one
// session holds an exclusive procedure. After the last heal only the earliest holder is left, all
// nodes route to it, and every loser has been notified.
func TestClaimsModel(t *testing.T) {
	t.Parallel()
	var confirmed, refused, revoked, withdrawn, avoided uint64
	rapid.Check(t, func(t *rapid.T) {
		w := newClaimWorld(t, rapid.IntRange(1, 4).Draw(t, "nodes"), rapid.Uint64().Draw(t, "seed"))
		procedures := []string{"p", "q"}
		pick := func() *claimNode { return w.nodes[w.rng.IntN(len(w.nodes))] }
		partitions := rapid.Bool().Draw(t, "partitions")
		if rapid.Bool().Draw(t, "skew") {
			for _, n := range w.nodes {
				n.skew = w.rng.Int64N(10_000) - 5_000
			}
		}
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			switch what := w.rng.IntN(10); {
			case what < 5:
				invoke := wamp.Single
				if w.rng.IntN(4) == 0 {
					invoke = wamp.RoundRobin
				}
				p := procedures[w.rng.IntN(len(procedures))]
				for range 1 + w.rng.IntN(3) {
					pick().register(p, invoke)
				}
			case what < 7:
				pick().leave()
			case what == 7 && partitions:
				w.partition(pick(), pick(), w.rng.IntN(3) > 0)
			case what == 8 && partitions:
				side := w.rng.IntN(1 << len(w.nodes))
				w.each(func(a, b *claimNode) {
					if side>>a.index&1 != side>>b.index&1 {
						w.partition(a, b, true)
					}
				})
			case what == 9:
				w.healAll()
			}
			w.run(time.Duration([]int{0, 5, 20, 100, 400, 1200}[w.rng.IntN(6)]) * time.Millisecond)
		}
		w.run(1100 * time.Millisecond) // for the claims in flight
		before := map[string][]holder{}
		for _, p := range procedures {
			before[p] = w.holders(p)
		}
		w.healAll()
		w.run(8 * time.Second)
		for _, p := range procedures {
			now := w.holders(p)
			left := before[p]
			if !partitions {
				if !slices.Equal(now, left) {
					t.Fatalf("%s: %+v have become %+v without a partition", p, left, now)
				}
			} else if earlier := survivors(left); (len(now) > 0 && len(survivors(now)) != len(now)) ||
				(len(earlier) > 0 && (len(now) == 0 || now[0] != earlier[0])) {
				t.Fatalf("%s: %+v have become %+v", p, left, now)
			}
			for _, n := range w.nodes {
				var called []holder
				if r := n.realms.Get("r").Cell.Load().Dealer.Match([]byte(p)); r != nil {
					for _, c := range r.Called() {
						called = append(called, holder{c.Order, c.NodeName, c.Session, c.Invoke})
					}
				}
				if !slices.Equal(called, now) {
					t.Fatalf("%s calls %+v, %s is held by %+v", n.name, called, p, now)
				}
			}
		}
		for _, n := range w.nodes {
			s := n.tables.Stats()
			if s.Claiming != 0 || len(n.pending) != 0 || s.Reserves != 0 {
				t.Fatalf("%s is not at rest: %+v, %d unanswered", n.name, s, len(n.pending))
			}
			if got := n.g.Self().Entries; got != len(n.holds) {
				t.Fatalf("%s has %d entries for %d registrations", n.name, got, len(n.holds))
			}
			confirmed = confirmed + s.ClaimsConfirmed
			refused = refused + s.ClaimsRefused
			revoked = revoked + s.Revoked
			withdrawn = withdrawn + s.ClaimsWithdrawn
			avoided = avoided + s.VerdictsChanged
		}
	})
	t.Log("claims confirmed",
		confirmed, "refused", refused, "withdrawn", withdrawn, "revoked", revoked, "avoided", avoided)
	if !t.Failed() && (confirmed == 0 || refused == 0 || revoked == 0) {
		t.Error("one of these never happened")
	}
}

package integration

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

var (
	bank        = route.RealmConfig{Name: "bank"}
	bankHistory = route.RealmConfig{Name: "bank", Histories: []route.HistoryConfig{{Topic: "t"}}}
)

// reloadRealms gives a node realm1 and these realms or templates, in the steps of node.Node.Reload.
func reloadRealms(w *simtest.TenantWorld, node int, realms ...route.RealmConfig) {
	n, configs, templates := w.Nodes[node], []route.RealmConfig{{Name: "realm1"}}, []route.RealmTemplate(nil)
	for _, r := range realms {
		if wamp.IsRealmTemplate(r.Name) {
			templates = append(templates, route.RealmTemplate{Pattern: r.Name, RealmConfig: r})
		} else {
			configs = append(configs, r)
		}
	}
	review := func() {
		for i := range n.Workers() {
			n.Post(i, worker.Input{Kind: worker.InReloaded})
		}
		w.Run()
	}
	n.Realms().Guard(configs, templates)
	review()
	n.Later(0, func() { n.Cluster().ReloadRealms(configs, templates, nil) })
	w.Run()
	review()
}

func reloadAll(w *simtest.TenantWorld, realms ...route.RealmConfig) {
	for i := range w.Nodes {
		reloadRealms(w, i, realms...)
	}
	w.Advance(3 * time.Second)
}

func expectReceived(t *testing.T, c *simtest.Tenant, want string) {
	t.Helper()
	if got := c.Take(); !strings.Contains(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
}

func expectNoRealm(w *simtest.TenantWorld, node int, realm string) {
	w.T.Helper()
	if _, response := w.Hello(node, realm); !strings.Contains(response, wamp.ErrNoSuchRealm) {
		w.T.Fatalf("node %d responds to HELLO for %s with %s", node, realm, response)
	}
}

// expectOnlyRealm1 checks that the nodes hold nothing of other realms.
func expectOnlyRealm1(w *simtest.TenantWorld) {
	w.T.Helper()
	for _, n := range w.Nodes {
		r := n.Realms()
		if open, _ := r.Templated(); open+r.Unserved() != 0 || r.Tables.Used() != 0 || r.Retained.Used() != 0 {
			w.T.Fatalf("%s has %d templated and %d unserved realms, %d bytes of tables and %d bytes of retained events",
				n.Name(), open, r.Unserved(), r.Tables.Used(), r.Retained.Used())
		}
	}
}

// fillRealm returns a client that has a subscription, a registration and a retained event.
func fillRealm(w *simtest.TenantWorld, node int, realm string) *simtest.Tenant {
	c := w.Join(node, realm)
	c.Must("[33,", `[32,1,{},"t"]`)
	c.Must("[65,", `[64,2,{},"p"]`)
	c.Must("[17,", `[16,3,%s,"state",["stored"]]`, retainAndAck)
	return c
}

// expectFilled checks that a new client of a node reaches everything that fillRealm has created.
func expectFilled(t *testing.T, w *simtest.TenantWorld, node int, realm string, owner *simtest.Tenant) {
	t.Helper()
	c := w.Join(node, realm)
	c.Must("[17,", `[16,1,{"acknowledge":true},"t",["live"]]`)
	expectReceived(t, owner, "live")
	c.Must(wamp.ErrProcedureAlreadyExists, `[64,2,{},"p"]`)
	c.Must("stored", `[32,3,{"get_retained":true},"state"]`)
	c.Must("[2]]", `[48,4,{},"wamp.session.count"]`)
	c.Request(`[48,5,{},"p",["called"]]`)
	expectReceived(t, owner, "called")
	c.Leave()
}

func TestNodeThatAddsARealmLaterHasItsEntries(t *testing.T) {
	t.Parallel()
	for entry, realm := range map[string]string{"bank": "bank", "shop.*": "shop.a"} {
		w := simtest.NewTenantWorld(t, nil, "a", "b")
		reloadRealms(w, 0, route.RealmConfig{Name: entry})
		owner := fillRealm(w, 0, realm)
		owner.Must("[33,", `[32,4,{"x_presence":{"status":"here"}},"room"]`)
		w.Advance(15 * time.Second)
		expectNoRealm(w, 1, realm)
		reloadRealms(w, 1, route.RealmConfig{Name: entry})
		expectFilled(t, w, 1, realm, owner)
		w.Join(1, realm).Must("here", `[48,1,{},"kleeblatt.presence.list",["room"]]`)
	}
}

func TestRemovedRealmIsFreed(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, nil, "a", "b")
	reloadAll(w, bankHistory, route.RealmConfig{Name: "tenant.*"})
	stays := w.Join(0, "realm1")
	clients := []*simtest.Tenant{fillRealm(w, 0, "bank"), fillRealm(w, 1, "tenant.a")}
	clients[0].Must("[50,", `[48,4,{},"wamp.session.add_testament",["will",[],{}],{"publish_options":{"retain":true}}]`)
	reloadAll(w)
	for _, c := range clients {
		expectReceived(t, c, `was removed from this node's configuration"},"wamp.close.killed"]`)
	}
	stays.Must("[1]]", `[48,1,{},"wamp.session.count"]`)
	stays.Leave()
	w.Advance(3 * time.Second)
	expectOnlyRealm1(w)
	expectNoRealm(w, 0, "bank")
	expectNoRealm(w, 1, "tenant.a")

	reloadAll(w, bank)
	late := w.Join(1, "bank")
	if got := late.Request(`[32,1,{"get_retained":true},"state"]`); strings.Contains(got, "stored") {
		t.Errorf("the realm has an event from before its removal: %s", got)
	}
	late.Leave()
	expectFilled(t, w, 1, "bank", fillRealm(w, 0, "bank"))
}

// A mistake on one node destroys nothing while another node serves the realm.
func TestRealmThatOneNodeRemovesAndAddsAgain(t *testing.T) {
	t.Parallel()
	for _, pause := range []time.Duration{0, 20 * time.Second} {
		w := simtest.NewTenantWorld(t, nil, "a", "b")
		reloadAll(w, bank)
		owner := w.Join(1, "bank")
		owner.Must("[33,", `[32,1,{},"t"]`)
		owner.Must("[65,", `[64,2,{},"p"]`)
		w.Join(0, "bank").Must("[17,", `[16,1,%s,"state",["stored"]]`, retainAndAck)
		reloadRealms(w, 0)
		w.Advance(pause)
		if got := string(w.Nodes[0].Sample().Metrics()); strings.Contains(got, `realm="bank"`) {
			t.Errorf("the metrics list a removed realm: %v", got)
		}
		reloadRealms(w, 0, bank)
		w.Advance(5 * time.Second)
		expectFilled(t, w, 0, "bank", owner)
	}
}

func TestTemplatedRealmBecomesConfigured(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, nil, "a", "b")
	same := fillRealm(w, 0, "tenant.same")
	strict := fillRealm(w, 0, "tenant.strict")
	reloadAll(w, route.RealmConfig{Name: "tenant.same"}, route.RealmConfig{Name: "tenant.strict", StrictURI: true})
	expectOpen(w, 0)
	expectFilled(t, w, 1, "tenant.same", same)
	expectReceived(t, strict, "have changed; join it again")
	again := w.Join(0, "tenant.strict")
	again.Must(wamp.ErrInvalidURI, `[32,1,{},"Upper"]`)
	again.Must("stored", `[32,2,{"get_retained":true},"state"]`)
}

func TestOnlyServedTemplatedRealmsCountTowardsTheLimit(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, nil, "a", "b")
	reloadRealms(w, 0, route.RealmConfig{Name: "shop.*"})
	for i := range maxTemplated {
		w.Join(0, fmt.Sprint("shop.", i))
	}
	for i := range maxTemplated {
		w.Join(1, fmt.Sprint("tenant.", i))
	}
	reloadRealms(w, 0, route.RealmConfig{Name: "shop.*"}, bank)
	w.Join(0, "bank")
	if _, response := w.Hello(0, "shop.more"); !strings.Contains(response, "limits.realms") {
		t.Errorf("above the limit: %s", response)
	}
}

func TestReloadStartsAndStopsHistories(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, nil, "a", "b", "c")
	reloadAll(w, bank)
	c := w.Join(2, "bank")
	id := strings.TrimSuffix(strings.TrimPrefix(c.Must("[33,", `[32,1,{},"t"]`), "[33,1,"), "]")
	expect := func(publish string, want ...string) {
		t.Helper()
		c.Must("[17,", `[16,2,{"acknowledge":true},"t",[%q]]`, publish)
		response := c.Request(`[48,3,{},"wamp.subscription.get_events",[%s]]`, id)
		got := slices.DeleteFunc([]string{"one", "two", "three", "four", "five"}, func(e string) bool {
			return !strings.Contains(response, `["`+e+`"]`)
		})
		if !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v: %s", got, want, response)
		}
	}
	expect("one")
	reloadAll(w, bankHistory)
	expect("two", "two")
	reloadAll(w, bankHistory)
	expect("three", "two", "three")
	reloadAll(w, route.RealmConfig{Name: "bank", Histories: []route.HistoryConfig{{Topic: "t", Events: 1}}})
	expect("four", "four")
	reloadAll(w, bank)
	expect("one")
	reloadAll(w, bankHistory)
	expect("five", "five")
}

// Whatever the order of reloads, the realm works once all nodes have it, and is freed once none
// has.
func TestReloadsInRandomOrder(t *testing.T) {
	t.Parallel()
	choices := [][]route.RealmConfig{
		nil, {{Name: "a.b"}}, {{Name: "a.*"}}, {{Name: "a.b", StrictURI: true, Histories: bankHistory.Histories}},
	}
	for seed := range uint64(10) {
		random := rand.New(rand.NewPCG(seed, 0))
		w := simtest.NewTenantWorld(t, nil, "a", "b", "c")
		for step := range 25 {
			reloadRealms(w, random.IntN(3), choices[random.IntN(len(choices))]...)
			if c, response := w.Hello(random.IntN(3), "a.b"); strings.HasPrefix(response, "[2,") {
				c.Must("[33,", `[32,1,{},"t%d"]`, step%3)
				c.Must("[65,", `[64,2,{"invoke":"random"},"shared"]`)
				c.Must("[17,", `[16,3,%s,"s%d",[]]`, retainAndAck, step%3)
			}
			w.Advance(time.Duration(random.IntN(1500)) * time.Millisecond)
		}
		reloadAll(w)
		w.Advance(3 * time.Second)
		expectOnlyRealm1(w)
		reloadRealms(w, 0, choices[1]...)
		owner := fillRealm(w, 0, "a.b")
		reloadRealms(w, 2, choices[2]...)
		expectFilled(t, w, 2, "a.b", owner)
	}
}

package integration

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/cluster"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

// These tests cover programs with other WAMP libraries, which were written for a single router.

const likeCrossbar = "like.crossbar"

// newDropInWorld starts the nodes a and b, with the realms realm1 and likeCrossbar.
func newDropInWorld(t *testing.T) *simtest.TenantWorld {
	t.Parallel()
	w := &simtest.TenantWorld{
		World:   simtest.NewWorld(t, 2),
		Clients: map[*simtest.Loop]map[transport.ConnID]*simtest.Tenant{},
	}
	w.Configure = func(c *simnode.Config) {
		c.ExtraRealms = []route.RealmConfig{{Name: likeCrossbar, LikeCrossbar: true}}
		c.Worker = func(c *session.Config) { c.NumbersInvocationsFromOne = false } // as in production
	}

	w.StartCluster(2, "a", "b")
	w.Advance(time.Second)
	return w
}

// joinWithHello opens a session with the given details, on a new connection.
func joinWithHello(w *simtest.TenantWorld, node int, realm, details string) *simtest.Tenant {
	w.Join(node, realm).Leave() // makes the world collect the messages of the node's clients
	l := w.Nodes[node].Loops[1]
	c := &simtest.Tenant{Client: l.Connect(wamp.JSON, 1<<24)}
	w.Clients[l][c.Conn] = c
	c.Must("[2,", `[1,%q,%s]`, realm, details)
	return c
}

// awaitResponse sends a request, and returns the messages of the next second.
func awaitResponse(c *simtest.Tenant, format string, args ...any) string {
	early := c.Request(format, args...)
	c.World.Advance(time.Second)
	return strings.TrimSpace(early + "\n" + c.Take())
}

// messageField returns an element of a JSON message as it was sent.
func messageField(t *testing.T, message string, index int) string {
	t.Helper()
	var elements []json.RawMessage
	if err := json.Unmarshal([]byte(message), &elements); err != nil || index >= len(elements) {
		t.Fatalf("got %q, want one message with %d elements", message, index+1)
	}
	return string(elements[index])
}

func expectText(t *testing.T, what, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func partitionFor(w *simtest.TenantWorld, d time.Duration, meanwhile func()) {
	w.SetPartitioned(w.Nodes[1], true)
	w.Advance(d)
	meanwhile()
	w.SetPartitioned(w.Nodes[1], false)
	w.Advance(10 * time.Second)
}

func TestResultFromEarlierSessionReachesNoCaller(t *testing.T) {
	w := newDropInWorld(t)
	invoke := func(callee, caller *simtest.Tenant) (id string) {
		awaitResponse(callee, `[64,1,{},"balance"]`)
		awaitResponse(caller, `[48,1,{},"balance"]`)
		return messageField(t, callee.Take(), 1)
	}

	earlier := w.Join(0, "realm1")
	forAnn := invoke(earlier, w.Join(1, "realm1"))
	earlier.Leave()
	w.Advance(time.Second)

	callee := w.Join(0, "realm1")
	bob := w.Join(1, "realm1")
	forBob := invoke(callee, bob)
	callee.Request(`[70,%s,{},["Ann"]]`, forAnn)
	callee.Request(`[70,%s,{},["Bob"]]`, forBob)

	if got, want := bob.Take(), `[50,1,{},["Bob"]]`; got != want {
		t.Errorf("Bob got %s, want %s", got, want)
	}
}

func TestRegistrationIDOfNextSession(t *testing.T) {
	for _, c := range []struct {
		realm, options string
		isNew          bool
	}{
		{likeCrossbar, `{}`, true},
		{likeCrossbar, `{"invoke":"roundrobin"}`, false},
		{"realm1", `{}`, false},
	} {
		t.Run(c.realm+c.options, func(t *testing.T) {
			w := newDropInWorld(t)
			observer := w.Join(1, c.realm)
			listener := w.Join(1, c.realm)
			awaitResponse(listener, `[32,1,{"match":"prefix"},"wamp.registration."]`)

			var ids []string
			for range 2 {
				callee := w.Join(0, c.realm)
				id := messageField(t, awaitResponse(callee, `[64,1,%s,"pump"]`, c.options), 2)
				ids = append(ids, id)

				expectText(t, "lookup", awaitResponse(observer, `[48,1,{},"wamp.registration.lookup",["pump"]]`), id)
				expectText(t, "get", awaitResponse(observer, `[48,2,{},"wamp.registration.get",[%s]]`, id), `"id":`+id)
				awaitResponse(observer, `[48,3,{},"pump"]`)
				expectText(t, "INVOCATION", messageField(t, callee.Take(), 2), id)

				callee.Leave()
				w.Advance(time.Second)
				if events := listener.Take(); strings.Count(events, id) != 4 {
					t.Errorf("got these meta events, want four with the id %s:\n%s", id, events)
				}
				expectText(t, "get after the end",
					awaitResponse(observer, `[48,4,{},"wamp.registration.get",[%s]]`, id),
					wamp.ErrNoSuchRegistration)
			}

			if isNew := ids[0] != ids[1]; isNew != c.isNew {
				t.Errorf("the two sessions got the ids %s, want a new one: %t", ids, c.isNew)
			}
		})
	}
}

func TestOldHandleDoesNotRemoveTheNextRegistration(t *testing.T) {
	w := newDropInWorld(t)
	callee := w.Join(0, likeCrossbar)
	observer := w.Join(1, likeCrossbar)
	first := messageField(t, awaitResponse(callee, `[64,1,{},"pump"]`), 2)

	awaitResponse(callee, `[66,2,%s]`, first)
	second := messageField(t, awaitResponse(callee, `[64,3,{},"pump"]`), 2)

	expectText(t, "UNREGISTER of the old id", awaitResponse(callee, `[66,4,%s]`, first), wamp.ErrNoSuchRegistration)
	expectText(t, "lookup", awaitResponse(observer, `[48,1,{},"wamp.registration.lookup",["pump"]]`), second)
	awaitResponse(observer, `[48,2,{},"pump"]`)
	expectText(t, "INVOCATION", messageField(t, callee.Take(), 2), second)
}

func TestLoserStandsByUnlessItWouldRegisterAgain(t *testing.T) {
	const (
		revocable = `{"roles":{"callee":{"features":{"registration_revocation":true}}}}`
		owned     = `{"x_owner":"0123456789abcdef0123456789abcdef"}`
	)
	for name, c := range map[string]struct {
		realm, hello, options string
		standsBy              bool
	}{
		"without the feature":   {"realm1", `{"roles":{"callee":{}}}`, `{}`, true},
		"with the feature":      {"realm1", revocable, `{}`, false},
		"Crossbar":              {likeCrossbar, revocable, `{}`, true},
		"Crossbar with x_owner": {likeCrossbar, revocable, owned, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newDropInWorld(t)
			dead := w.Join(1, c.realm)
			awaitResponse(dead, `[64,1,{},"pump"]`)

			moved := joinWithHello(w, 0, c.realm, c.hello)
			partitionFor(w, time.Minute, func() {
				expectText(t, "REGISTER in the partition", awaitResponse(moved, `[64,1,%s,"pump"]`, c.options), "[65,")
			})
			dead.Leave()
			w.Advance(time.Second)
			awaitResponse(w.Join(1, c.realm), `[48,1,{},"pump"]`)

			want := wamp.Unregistered
			if c.standsBy {
				want = wamp.Invocation
			}
			expectText(t, "the message to the loser", messageField(t, moved.Take(), 0), fmt.Sprint(int(want)))
		})
	}
}

func TestCallWhileCalleeMoves(t *testing.T) {
	w := newDropInWorld(t)
	callee := w.Join(0, "realm1")
	awaitResponse(callee, `[64,1,{},"returns"]`)
	awaitResponse(callee, `[64,2,{"match":"prefix"},"gone."]`)
	caller := w.Join(1, "realm1")
	call := func(procedure string) string { return awaitResponse(caller, `[48,1,{},%q]`, procedure) }

	leaving := w.Nodes[0]
	leaving.Later(0, func() { leaving.Cluster().Leave(cluster.HandoverTimeout, func() {}) })
	w.Advance(time.Second)
	callee.Leave()
	w.Advance(time.Second)

	// The cause makes kleeblatt's own clients repeat idempotent calls.
	const moving = `{"x_cause":"shutting_down"},"wamp.error.unavailable"`
	expectText(t, "a call of an exact registration", call("returns"), moving)
	expectText(t, "a call of a prefix", call("gone.away"), moving)
	expectText(t, "a call of another procedure", call("unknown"), wamp.ErrNoSuchProcedure)

	returned := w.Join(1, "realm1")
	awaitResponse(returned, `[64,1,{},"returns"]`)
	returned.Leave()
	expectText(t, "a call after the callee has returned and ended", call("returns"), wamp.ErrNoSuchProcedure)

	w.Advance(5 * time.Second)
	expectText(t, "a call after 10 s", call("gone.away"), wamp.ErrNoSuchProcedure)
}

func TestLostEventsCloseOnlyTheirPlainSubscribers(t *testing.T) {
	for _, realm := range []string{"realm1", likeCrossbar} {
		t.Run(realm, func(t *testing.T) { testLostEvents(t, realm) })
	}
}

func testLostEvents(t *testing.T, realm string) {
	w := newDropInWorld(t)
	subscribe := func(agent, options, topic string) *simtest.Tenant {
		c := joinWithHello(w, 1, realm, fmt.Sprintf(`{"agent":%q,"roles":{"subscriber":{}}}`, agent))
		awaitResponse(c, `[32,1,%s,%q]`, options, topic)
		return c
	}
	plain := subscribe("", `{"match":"wildcard"}`, ".busy")
	wampy := subscribe("Wampy.js v8", `{}`, "lab.busy")
	goClient := joinWithHello(w, 1, realm,
		`{"agent":"shop","roles":{"subscriber":{"features":{"x_stored_value":true,"x_limit_changes":true}}}}`)
	awaitResponse(goClient, `[32,1,{},"lab.busy"]`)
	spared := map[string]*simtest.Tenant{
		"quiet":        subscribe("", `{}`, "lab.quiet"),
		"x_keep":       subscribe("", `{"x_keep":true}`, "lab.busy"),
		"x_newest":     subscribe("", `{"x_newest":100}`, "lab.busy"),
		"get_retained": subscribe("", `{"get_retained":true}`, "lab.busy"),
		"x_volatile":   subscribe("", `{}`, "lab.cursor"),
		"JavaScript":   subscribe("kleeblatt.js", `{}`, "lab.busy"),
		"Go":           goClient,
	}

	publisher := w.Join(0, realm)
	partitionFor(w, time.Minute, func() {
		awaitResponse(publisher, `[16,1,{},"lab.busy"]`)
		awaitResponse(publisher, `[16,2,{"x_volatile":true},"lab.cursor"]`)
		if got := plain.Take(); got != "" {
			t.Errorf("during the partition, the subscriber got %s", got)
		}
	})

	expectText(t, "the plain subscriber", plain.Take(), wamp.CloseEventsLost)
	if got := wampy.Take(); got != "" {
		t.Errorf("a library that takes GOODBYE as final got %s", got)
	}
	for name, c := range spared {
		expectText(t, "the subscriber "+name, awaitResponse(c, `[32,2,{},"other"]`), "[33,2,")
	}

	counter := w.Join(1, realm)
	id := messageField(t, awaitResponse(counter, `[32,1,{},"lab.busy"]`), 2)
	expectText(t, "the spared subscribers, and the new one",
		awaitResponse(counter, `[48,2,{},"wamp.subscription.count_subscribers",[%s]]`, id), "[6]")
}

package integration

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

const (
	shortLatency   = 5 * time.Millisecond
	shortRoundTrip = 2 * shortLatency
	nearWaitLimit  = time.Duration(session.NearWaitLimit)
)

// nearWorld has the nodes a, b and c, and realm1 beside realms whose names describe them.
type nearWorld struct{ *simtest.TenantWorld }

func newNearWorld(t *testing.T, latency time.Duration, changes ...func(*simnode.Config)) nearWorld {
	w := nearWorld{&simtest.TenantWorld{
		World:   simtest.NewWorld(t, 2),
		Clients: map[*simtest.Loop]map[transport.ConnID]*simtest.Tenant{},
	}}
	w.Configure = func(c *simnode.Config) {
		c.Config = func(c *config.Config) { c.Limits.Rate = 0 }
		c.ExtraRealms = []route.RealmConfig{
			{Name: "strict", Strict: true}, {Name: "off", BarrierIsOff: true}, {Name: "explicit", BarrierMillis: 1000},
			guardedRealm(t, "guarded", false), guardedRealm(t, "guarded.strict", true),
		}
		for _, change := range changes {
			change(c)
		}
	}

	w.Latency = latency
	w.StartCluster(2, "a", "b", "c")
	w.Advance(15 * time.Second)
	return w
}

// joinBridge opens a session like those of the HTTP bridge.
func (w nearWorld) joinBridge(node int, realm string) *simtest.Tenant {
	loop := w.Join(node, realm).Loop
	c := &simtest.Tenant{Client: loop.Connect(wamp.JSON, 1<<24)}
	w.Clients[loop][c.Conn] = c

	c.Must("[2,", `[1,%q,{"agent":%q,"roles":{"publisher":{}}}]`, realm, wamp.BridgeAgent)
	return c
}

// sendAtOnce passes messages to the node in one read.
func (w nearWorld) sendAtOnce(c *simtest.Tenant, messages ...string) {
	for _, m := range messages {
		c.Loop.Handler.Received(c.Conn, []byte(m))
	}
	c.Loop.Due = true
	w.Run()
}

// await advances the time until c has received count messages. It returns them, and how long that
// took.
func (w nearWorld) await(c *simtest.Tenant, count int) (messages []string, took time.Duration) {
	w.T.Helper()
	for ; len(c.Received) < count; took += time.Millisecond {
		if took > 5*time.Second {
			w.T.Fatalf("got %d messages, want %d: %.500q", len(c.Received), count, c.Received)
		}
		w.Advance(time.Millisecond)
	}

	messages = c.Received
	c.Received = nil
	return messages, took
}

func (w nearWorld) request(c *simtest.Tenant, message string) (response string, took time.Duration) {
	w.T.Helper()
	w.sendAtOnce(c, message)
	messages, took := w.await(c, 1)
	return messages[0], took
}

func (w nearWorld) timeouts(node int) (count uint64) {
	for _, l := range w.Nodes[node].Loops {
		count += l.Worker().Stats().NearWaitTimeouts
	}
	return count
}

// typesOf returns the numbers of the messages' types, separated by spaces.
func typesOf(messages []string) string {
	var types []string
	for _, m := range messages {
		number, _, _ := strings.Cut(m[1:], ",")
		types = append(types, number)
	}
	return strings.Join(types, " ")
}

var lastNumber = regexp.MustCompile(`(\d+)\]$`)

func TestResponseTimesOfNearWaits(t *testing.T) {
	t.Parallel()
	const (
		publish = `[16,1,{"acknowledge":true},"news"]`
		retain  = `[16,1,{"acknowledge":true,"retain":true},"state"]`
	)

	for _, test := range []struct {
		name, realm, message string
		overHTTP             bool
		latency              time.Duration
		roundTrips           int
	}{
		{"HTTP publication", "realm1", publish, true, shortLatency, 1},
		{"HTTP publication without subscribers", "realm1", `[16,1,{"acknowledge":true},"x"]`, true, shortLatency, 0},
		{"HTTP publication to a far node", "realm1", publish, true, 20 * time.Millisecond, 0},
		{"HTTP publication with barrier off", "off", publish, true, shortLatency, 0},
		{"WebSocket publication", "realm1", publish, false, shortLatency, 0},
		{"WebSocket publication with a realm's barrier", "explicit", publish, false, shortLatency, 0},
		{"retained publication", "realm1", retain, false, shortLatency, 1},
		{"retained publication with barrier off", "off", retain, false, shortLatency, 0},
		{"SUBSCRIBE", "realm1", `[32,1,{},"t"]`, false, shortLatency, 1},
		{"SUBSCRIBE with far nodes", "realm1", `[32,1,{},"t"]`, false, 20 * time.Millisecond, 0},
		{"SUBSCRIBE with x_barrier 0", "realm1", `[32,1,{"x_barrier":0},"t"]`, false, shortLatency, 0},
		{"SUBSCRIBE with a realm's barrier", "explicit", `[32,1,{},"t"]`, false, 20 * time.Millisecond, 1},
		{"SUBSCRIBE with barrier off", "off", `[32,1,{},"t"]`, false, shortLatency, 0},
		{"REGISTER", "realm1", `[64,1,{},"p"]`, false, shortLatency, 2},
		{"REGISTER with barrier off", "off", `[64,1,{},"p"]`, false, shortLatency, 1},
		{"GOODBYE without registrations", "realm1", `[6,{},"wamp.close.normal"]`, false, shortLatency, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := newNearWorld(t, test.latency)
			w.request(w.Join(1, test.realm), `[32,1,{},"news"]`)
			client := w.Join(0, test.realm)
			if test.overHTTP {
				client = w.joinBridge(0, test.realm)
			}
			w.Advance(time.Second)

			response, took := w.request(client, test.message)

			if strings.HasPrefix(response, "[8,") {
				t.Fatalf("got %s", response)
			}
			if want := 2 * test.latency * time.Duration(test.roundTrips); took != want {
				t.Errorf("the response took %v, want %v", took, want)
			}
		})
	}
}

func TestHTTPPublicationWaitsForOtherWorkers(t *testing.T) {
	t.Parallel()
	w := newNearWorld(t, shortLatency)
	subscriber := w.World.Join(w.Nodes[0], 0)
	subscriber.Send(codec.AppendSubscribe(nil, simtest.Serializer, 1, "news", wamp.Exact))
	backend := w.joinBridge(0, "realm1")
	w.Advance(time.Second)

	// Only the backend's loop runs, so the event stays in the mailbox of the subscriber's worker.
	backend.Loop.Handler.Received(backend.Conn, []byte(`[16,1,{"acknowledge":true},"news"]`))
	backend.Loop.RunIteration()
	early := backend.Take()
	w.Run()

	if early != "" {
		t.Errorf("got %s before the subscriber's worker had the event", early)
	}
	if got := backend.Take(); !strings.HasPrefix(got, "[17,1,") {
		t.Errorf("got %q after the other worker has run, want PUBLISHED", got)
	}
}

func TestOnlyUnconfirmedSubscriptionsWait(t *testing.T) {
	t.Parallel()
	w := newNearWorld(t, shortLatency)
	w.Join(0, "realm1").Must("[33,", `[32,1,{"x_barrier":0},"t"]`)

	_, second := w.request(w.Join(0, "realm1"), `[32,1,{},"t"]`)
	_, third := w.request(w.Join(0, "realm1"), `[32,1,{},"t"]`)

	if second != shortRoundTrip {
		t.Errorf("the second subscriber waited for %v, want %v", second, shortRoundTrip)
	}
	if third != 0 {
		t.Errorf("the third subscriber waited for %v, although the peers had confirmed the topic", third)
	}
}

func TestWaitingSubscribedLosesNoEvent(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		paddingBytes int
		wantWait     time.Duration
		wantTimeouts uint64
	}{
		"within the bound": {10, shortRoundTrip, 0},
		"beyond the bound": {100 << 10, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			const events = 20
			w := newNearWorld(t, shortLatency)
			page := w.Join(0, "realm1")
			bystander := w.Join(0, "realm1")
			publisher := w.Join(0, "realm1")
			w.sendAtOnce(bystander, `[32,1,{"x_barrier":0},"busy"]`)

			w.sendAtOnce(page, `[32,1,{},"busy"]`)
			for i := range events {
				publisher.Request(`[16,1,{},"busy",["%d:%s"]]`, i, strings.Repeat("x", test.paddingBytes))
			}
			_, bystanderWaited := w.await(bystander, 1+events)
			got, took := w.await(page, 1+events)

			if !strings.HasPrefix(got[0], "[33,") {
				t.Errorf("the first message is %.50s, want SUBSCRIBED", got[0])
			}
			for i, event := range got[1:] {
				if !strings.Contains(event, fmt.Sprintf(`["%d:`, i)) {
					t.Errorf("event %d is %.80s", i, event)
				}
			}
			if took != test.wantWait {
				t.Errorf("the page waited for %v, want %v", took, test.wantWait)
			}
			if bystanderWaited != 0 {
				t.Errorf("another subscriber waited for %v", bystanderWaited)
			}
			if got := w.timeouts(0); got != test.wantTimeouts {
				t.Errorf("counted %d timeouts, want %d", got, test.wantTimeouts)
			}
		})
	}
}

func TestWaitingResponsesKeepTheirOrder(t *testing.T) {
	t.Parallel()
	w := newNearWorld(t, shortLatency)
	callee := w.Join(0, "realm1")
	registered, _ := w.request(callee, `[64,1,{"invoke":"roundrobin"},"p"]`)
	id := lastNumber.FindStringSubmatch(registered)[1]

	w.sendAtOnce(callee, `[66,2,`+id+`]`, `[64,3,{"invoke":"roundrobin","x_barrier":0},"p"]`)
	replaced, _ := w.await(callee, 2)
	w.sendAtOnce(callee, `[66,4,`+id+`]`, `[16,5,{"acknowledge":true,"retain":true},"t"]`, `[6,{},"wamp.close.normal"]`)
	last, took := w.await(callee, 3)

	if got := typesOf(replaced); got != "67 65" {
		t.Errorf("UNREGISTER and REGISTER got the types %s, want 67 65", got)
	}
	if got := typesOf(last); got != "67 17 6" {
		t.Errorf("UNREGISTER, PUBLISH and GOODBYE got the types %s, want 67 17 6", got)
	}
	if took != shortRoundTrip {
		t.Errorf("the last responses took %v, want %v", took, shortRoundTrip)
	}
}

func TestGoodbyeCoversAllRegistrations(t *testing.T) {
	t.Parallel()
	const count = 1000 // the cleanup takes several steps
	w := newNearWorld(t, 100*time.Microsecond)
	old := w.Join(0, "realm1")
	for i := range count {
		w.sendAtOnce(old, fmt.Sprintf(`[64,1,{},"p.%d"]`, i))
	}
	w.await(old, count)

	w.sendAtOnce(old, `[6,{},"wamp.close.normal"]`)
	for len(old.Received) == 0 {
		w.Advance(50 * time.Microsecond)
	}

	// The cleanup removes the oldest registration last.
	if got, _ := w.request(w.Join(1, "realm1"), `[64,1,{},"p.0"]`); !strings.HasPrefix(got, "[65,") {
		t.Errorf("the successor got %s, want REGISTERED", got)
	}
}

func TestSilentPeerDelaysANodeOnce(t *testing.T) {
	t.Parallel()
	w := newNearWorld(t, shortLatency)
	client := w.Join(0, "realm1")
	otherWorker := w.World.Join(w.Nodes[0], 0)
	w.Hold("c", "a")

	_, first := w.request(client, `[32,1,{},"t.1"]`)
	_, second := w.request(client, `[32,2,{},"t.2"]`)

	if first != nearWaitLimit {
		t.Errorf("the first SUBSCRIBED took %v, want %v", first, nearWaitLimit)
	}
	if second != shortRoundTrip {
		t.Errorf("the second SUBSCRIBED took %v, want the other peer's %v", second, shortRoundTrip)
	}
	if got := w.timeouts(0); got != 2 {
		t.Errorf("counted %d timeouts, want one for each wait", got)
	}

	// All workers skip the peer.
	hasResponse := false
	otherWorker.Loop.OnSend = func(transport.ConnID, []byte) { hasResponse = true }
	otherWorker.Send(codec.AppendSubscribe(nil, simtest.Serializer, 1, "t.3", wamp.Exact))
	w.Advance(shortRoundTrip)
	if !hasResponse {
		t.Error("a client of another worker waits for the silent peer")
	}

	// The peer is awaited for the full time once it has earned back its allowance.
	w.Release("c", "a")
	w.Advance(3 * time.Second)
	w.Hold("c", "a")
	if _, took := w.request(client, `[32,3,{},"t.4"]`); took != nearWaitLimit {
		t.Errorf("after the peer's return, SUBSCRIBED took %v, want %v", took, nearWaitLimit)
	}
}

func TestBothSidesOfAPartitionRespond(t *testing.T) {
	t.Parallel()
	w := newNearWorld(t, shortLatency)
	clients := []*simtest.Tenant{w.Join(0, "realm1"), w.Join(2, "realm1")}
	w.Isolated["c"] = true

	var total time.Duration
	for i, client := range clients {
		for _, message := range []string{
			`[32,1,{},"t.%d"]`, `[16,2,{"acknowledge":true,"retain":true},"state.%d"]`, `[32,3,{},"u.%d"]`,
		} {
			response, took := w.request(client, fmt.Sprintf(message, i))
			total += took
			if strings.HasPrefix(response, "[8,") {
				t.Errorf("got %s", response)
			}
		}
	}

	if want := 2*nearWaitLimit + 2*shortRoundTrip; total > want {
		t.Errorf("the requests of both sides took %v, want at most %v", total, want)
	}
}

func TestRequestsWaitForEarlierSubscriptions(t *testing.T) {
	t.Parallel()
	const pairs = 200
	for _, realm := range []string{"realm1", "strict", "explicit"} {
		for _, options := range []string{`{}`, `{"x_keep":true}`} {
			t.Run(realm+options, func(t *testing.T) {
				w := newNearWorld(t, shortLatency)
				page := w.Join(0, realm)
				var messages []string
				for i := range pairs {
					messages = append(messages, fmt.Sprintf(`[32,%d,%s,"t.%d"]`, 2*i+1, options, i),
						fmt.Sprintf(`[16,%d,{"exclude_me":false},"t.%d",[%d]]`, 2*i+2, i, i))
				}

				w.sendAtOnce(page, messages...)
				got, took := w.await(page, 2*pairs)

				events := slices.DeleteFunc(got, func(m string) bool { return !strings.HasPrefix(m, "[36,") })
				if len(events) != pairs {
					t.Fatalf("got %d events, want %d", len(events), pairs)
				}
				for i, event := range events {
					if !strings.HasSuffix(event, fmt.Sprintf("[%d]]", i)) {
						t.Fatalf("event %d is %s", i, event)
					}
				}
				if took > 3*shortRoundTrip {
					t.Errorf("%d pairs took %v, want at most three round trips", pairs, took)
				}
			})
		}
	}
}

func TestSubscribeDoesNotPassAPublicationToItsTopic(t *testing.T) {
	t.Parallel()
	for _, subscribe := range []string{`[32,3,{},"t.2"]`, `[32,3,{"match":"prefix"},"t."]`} {
		w := newNearWorld(t, shortLatency)
		page := w.Join(0, "realm1")

		w.sendAtOnce(page, `[32,1,{},"other"]`, `[16,2,{"exclude_me":false},"t.2"]`, subscribe)
		w.Advance(time.Second)

		if got := typesOf(page.Received); got != "33 33" {
			t.Errorf("%s: got the types %s, want no event", subscribe, got)
		}
	}
}

func TestFarOrSilentPeerDoesNotStallRequests(t *testing.T) {
	t.Parallel()
	const subscribeKeptTopic = `[32,%d,{"x_keep":true},"t.%[1]d"]`
	for name, test := range map[string]struct {
		latency  time.Duration
		isSilent bool
		want     time.Duration
	}{
		"far":    {40 * time.Millisecond, false, 0},
		"silent": {shortLatency, true, nearWaitLimit},
	} {
		t.Run(name, func(t *testing.T) {
			w := newNearWorld(t, test.latency)
			page := w.Join(0, "realm1")
			reader := w.Join(0, "realm1")
			w.request(reader, `[32,1,{},"report"]`)
			if test.isSilent {
				w.Hold("c", "a")
			}

			var total time.Duration
			for i := 1; i <= 10; i++ {
				w.sendAtOnce(page, fmt.Sprintf(subscribeKeptTopic, i), `[16,100,{},"report"]`)
				_, took := w.await(reader, 1)
				total += took
			}

			if total != test.want {
				t.Errorf("ten publications behind kept SUBSCRIBEs took %v, want %v", total, test.want)
			}
		})
	}
}

func TestWaitingPublicationsOutliveTheirConnection(t *testing.T) {
	t.Parallel()
	for name, leave := range map[string]func(*simtest.Tenant){
		"close":   (*simtest.Tenant).Leave,
		"GOODBYE": func(c *simtest.Tenant) { c.Request(`[6,{},"wamp.close.normal"]`) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newNearWorld(t, shortLatency)
			reader := w.Join(1, "realm1")
			w.request(reader, `[32,1,{},"report"]`)
			script := w.Join(0, "realm1")

			// The first publication suspends the session while the second one is still queued.
			w.sendAtOnce(script, `[32,1,{},"reply"]`, `[16,2,{"x_retain_required":true},"report",[1]]`,
				`[16,3,{},"report",[2]]`)
			leave(script)
			got, _ := w.await(reader, 2)

			if !strings.HasSuffix(got[0], "[1]]") || !strings.HasSuffix(got[1], "[2]]") {
				t.Errorf("the reader got %q, want both events in order", got)
			}
			w.Advance(time.Second)
			if !script.Loop.Worker().Empty() {
				t.Error("the worker still holds state of the script's session")
			}
		})
	}
}

// guardedRealm returns a realm in which an authorizer decides about the topics below "guarded.".
func guardedRealm(t *testing.T, name string, isStrict bool) route.RealmConfig {
	rules, err := auth.NewRules([]auth.Rule{
		{URI: "open.", Match: wamp.Prefix, Allow: auth.ActionsOf(auth.Publish, auth.Subscribe, auth.Register)},
	})
	if err != nil {
		t.Fatal(err)
	}

	authorizer := &route.Authorizer{Procedure: "open.authorize", Timeout: time.Minute}
	return route.RealmConfig{
		Name:   name,
		Strict: isStrict,
		Roles:  map[string]*route.RoleConfig{auth.RoleAnonymous: {Rules: rules, Authorizer: authorizer}},
	}
}

func TestQueuedRequestsAndASlowAuthorizer(t *testing.T) {
	t.Parallel()
	for _, realm := range []string{"guarded", "guarded.strict"} {
		t.Run(realm, func(t *testing.T) {
			w := newNearWorld(t, shortLatency)
			authorizer := w.Join(0, realm)
			w.request(authorizer, `[64,1,{},"open.authorize"]`)
			reader := w.Join(0, realm)
			w.request(reader, `[32,1,{},"open.report"]`)
			page := w.Join(0, realm)

			// The first PUBLISH waits, so everything else is queued when the authorizer is called.
			w.sendAtOnce(page, `[32,1,{},"open.a"]`, `[16,2,{},"open.report",[1]]`, `[32,3,{},"guarded.b"]`,
				`[16,4,{},"open.report",[2]]`, `[34,5,1]`)
			w.await(reader, 1)
			w.Advance(3 * time.Second)
			if got := typesOf(page.Received); got != "33 8" {
				t.Errorf("while the authorizer is silent, the page got the types %s, want 33 and the ping's 8", got)
			}

			authorizer.Request(`[70,1,{},[true]]`)
			_, took := w.await(reader, 1)

			if took != shortRoundTrip {
				t.Errorf("the second PUBLISH waited for %v after the decision, want %v", took, shortRoundTrip)
			}
			page.Must("[17,6,", `[16,6,{"acknowledge":true},"open.report"]`)
			if got := w.timeouts(0); got != 0 {
				t.Errorf("counted %d timeouts, want none", got)
			}
		})
	}
}

// The first PUBLISH waits for its subscription, so the rest is queued when it suspends the session.
func TestSuspensionDoesNotUseUpTheWaitsOfQueuedRequests(t *testing.T) {
	t.Parallel()
	w := newNearWorld(t, shortLatency)
	page := w.Join(0, "realm1")
	w.sendAtOnce(page, `[32,1,{},"t.a"]`, `[16,2,{"retain":true,"x_retain_required":true},"t.b",[1]]`,
		`[32,3,{},"t.b"]`, `[16,4,{"exclude_me":false},"t.b",["own"]]`)

	hasStalled := false
	w.AroundIteration = func(turn func()) {
		turn()
		if !hasStalled && len(page.Received) > 0 {
			hasStalled = true
			w.Now += int64(nearWaitLimit)
		}
	}
	w.Advance(time.Second)

	if got := typesOf(page.Received); got != "33 33 36" {
		t.Errorf("the page got the types %s, want 33 33 36", got)
	}
	if got := w.timeouts(0); got != 0 {
		t.Errorf("counted %d timeouts, want none", got)
	}
}

// The peer needs many loop iterations for the changes, and only a few for a confirmation.
func TestConfirmationDoesNotOvertakeItsTableChanges(t *testing.T) {
	t.Parallel()
	t.Run("UNREGISTERED", func(t *testing.T) { endRegistrationsAtOnce(t, false) })
	t.Run("GOODBYE", func(t *testing.T) { endRegistrationsAtOnce(t, true) })
}

// endRegistrationsAtOnce lets a successor register the last of many procedures as soon as their
// owner has its last response.
func endRegistrationsAtOnce(t *testing.T, saysGoodbye bool) {
	const count = 100
	w := newNearWorld(t, 0, func(c *simnode.Config) { c.Gossip = func(c *gossip.Config) { c.Portion = 1 } })
	owner := w.Join(0, "realm1")
	successor := w.Join(1, "realm1")

	var requests [][]byte
	for i := range count {
		registered, _ := w.request(owner, fmt.Sprintf(`[64,%d,{},"p.%d"]`, i+1, i+1))
		requests = append(requests,
			fmt.Appendf(nil, `[66,%d,%s]`, count+i+1, lastNumber.FindStringSubmatch(registered)[1]))
	}

	lastEnded := count
	if saysGoodbye {
		lastEnded = 1 // a session's newest registration ends first
		requests = [][]byte{[]byte(`[6,{},"wamp.close.normal"]`)}
	}

	// The worker runs ahead, so its cluster loop gets the changes and the sync request together.
	for _, request := range requests {
		owner.Loop.Handler.Received(owner.Conn, request)
	}
	for range 3 {
		owner.Loop.Due = true
		owner.Loop.RunIteration()
	}

	hasSent := false
	w.AroundIteration = func(turn func()) {
		turn()
		if !hasSent && len(owner.Received) == len(requests) {
			hasSent = true
			successor.Loop.Handler.Received(successor.Conn, fmt.Appendf(nil, `[64,1,{},"p.%d"]`, lastEnded))
			successor.Loop.Due = true
		}
	}

	if messages, _ := w.await(successor, 1); typesOf(messages) != "65" {
		t.Errorf("a REGISTER right after the last response got %q", messages)
	}
}

package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

const progressiveRoles = `{"roles":{"subscriber":{},"caller":%[1]s,"callee":%[1]s}}`

// joinOnLoop opens a session that supports progressive calls, on the given loop.
func (w nearWorld) joinOnLoop(loop *simtest.Loop, realm string) *simtest.Tenant {
	c := &simtest.Tenant{Client: loop.Connect(wamp.JSON, 1<<24)}
	w.Clients[loop][c.Conn] = c

	features := `{"features":{"progressive_call_invocations":true,"call_canceling":true}}`
	c.Must("[2,", `[1,%q,%s]`, realm, fmt.Sprintf(progressiveRoles, features))
	return c
}

func withSizeLimit(c *simnode.Config) {
	roles := map[string]*route.RoleConfig{auth.RoleAnonymous: {Limits: route.SessionLimits{MessageBytes: 2000}}}
	c.ExtraRealms = append(c.ExtraRealms,
		route.RealmConfig{Name: "limited", Roles: roles},
		route.RealmConfig{Name: "limited.strict", Roles: roles, Strict: true})
}

func TestRefusedChunkKeepsItsPlaceBehindASubscribe(t *testing.T) {
	t.Parallel()
	oversized := fmt.Sprintf(`[48,2,{"progress":true},"upload",[%q]]`, strings.Repeat("x", 2000))
	tooDeep := `[48,2,{"progress":true},"upload",` + strings.Repeat("[", codec.MaxDepth+1) +
		strings.Repeat("]", codec.MaxDepth+1) + "]"

	for name, sendChunk := range map[string]func(nearWorld, *simtest.Tenant){
		"oversized": func(w nearWorld, c *simtest.Tenant) { w.sendAtOnce(c, oversized) },
		"too deep":  func(w nearWorld, c *simtest.Tenant) { w.sendAtOnce(c, tooDeep) },
		"truncated": func(_ nearWorld, c *simtest.Tenant) {
			c.Loop.Handler.(transport.Inflation).ReceivedPrefix(c.Conn, []byte(oversized[:100]))
		},
	} {
		for _, realm := range []string{"limited", "limited.strict"} {
			t.Run(name+" in "+realm, func(t *testing.T) {
				w := newNearWorld(t, shortLatency, withSizeLimit)
				loop := w.Join(0, realm).Loop
				callee := w.joinOnLoop(loop, realm)
				w.request(callee, `[64,1,{},"upload"]`)
				caller := w.joinOnLoop(loop, realm)

				w.sendAtOnce(caller, `[32,1,{},"progress"]`, `[48,2,{"progress":true},"upload",["first"]]`)
				sendChunk(w, caller)
				w.sendAtOnce(caller, `[48,2,{},"upload",["last"]]`)
				w.Advance(time.Second)

				if got := typesOf(caller.Received); got != "33 8" {
					t.Errorf("the caller got %q, want SUBSCRIBED and one ERROR", caller.Received)
				}
				if got := typesOf(callee.Received); got != "68 69" {
					t.Errorf("the callee got %q, want the first chunk and INTERRUPT", callee.Received)
				}
			})
		}
	}
}

func publications(count, bytes int) (messages []string) {
	for i := range count {
		messages = append(messages, fmt.Sprintf(`[16,%d,{},"readings",[%q]]`, i+2, strings.Repeat("x", bytes)))
	}
	return messages
}

func TestQueuedPublicationsWaitForACongestedSubscriber(t *testing.T) {
	t.Parallel()
	for _, exits := range []bool{false, true} {
		t.Run(fmt.Sprint("the device exits: ", exits), func(t *testing.T) {
			w := newNearWorld(t, shortLatency)
			collector := w.Join(0, "realm1")
			w.request(collector, `[32,1,{},"readings"]`)
			device := w.joinOnLoop(collector.Loop, "realm1")

			w.sendAtOnce(device, slices.Insert(publications(20, 10), 0, `[32,1,{},"commands"]`)...)
			collector.Loop.Handler.Pressure(collector.Conn, transport.HalfFull)
			if exits {
				device.Leave()
			}
			w.Advance(2 * shortRoundTrip)
			if got := len(collector.Received); got != 1 {
				t.Errorf("the congested collector got %d events, want only the one that pauses the device", got)
			}

			collector.Loop.Handler.Pressure(collector.Conn, transport.Drained)
			collector.Loop.Due = true
			w.await(collector, 20)
		})
	}
}

// The worker learns of a full outbox only between its iterations.
func TestOneIterationHandlesLittleOfManyInboxes(t *testing.T) {
	t.Parallel()
	const deviceCount, readingCount, readingBytes = 20, 10, 16_000
	w := newNearWorld(t, shortLatency)
	collector := w.Join(0, "realm1")
	w.request(collector, `[32,1,{},"readings"]`)

	largestIteration := 0
	w.AroundIteration = func(turn func()) {
		before := len(collector.Received)
		turn()
		largestIteration = max(largestIteration, len(collector.Received)-before)
	}
	for i := range deviceCount {
		subscribe := fmt.Sprintf(`[32,1,{},"commands.%d"]`, i)
		w.sendAtOnce(w.joinOnLoop(collector.Loop, "realm1"),
			slices.Insert(publications(readingCount, readingBytes), 0, subscribe)...)
	}
	w.await(collector, deviceCount*readingCount)

	if got := largestIteration * readingBytes; got > 300_000 {
		t.Errorf("one iteration has published %d bytes, want about 256 KiB at most", got)
	}
}

func TestQueuedPublicationsWaitForConversions(t *testing.T) {
	t.Parallel()
	w := newNearWorld(t, shortLatency, func(c *simnode.Config) {
		c.Worker = func(c *session.Config) {
			c.Limits.InlineConversionBytes = 1000
			c.OutboxBytes = 64 << 10
		}
		c.Background = func(func()) bool { return true } // no conversion ends
	})
	loop := w.Join(0, "realm1").Loop
	collector := loop.Connect(wamp.MsgPack, 1<<24)
	w.Clients[loop][collector.Conn] = &simtest.Tenant{Client: collector}
	collector.Send(codec.AppendHello(nil, wamp.MsgPack, "realm1", &codec.HelloDetails{Roles: simtest.Roles}))
	collector.Send(codec.AppendSubscribe(nil, wamp.MsgPack, 1, "readings", wamp.Exact))
	w.Advance(time.Second)
	device := w.joinOnLoop(loop, "realm1")

	w.sendAtOnce(device, slices.Insert(publications(20, 10_000), 0, `[32,1,{},"commands"]`)...)
	w.Advance(2 * shortRoundTrip)

	if got := loop.Worker().Stats().EventsDeferred; got != 1 {
		t.Errorf("%d events wait for their conversion, want only the one that pauses the device", got)
	}
}

func TestOwnReplayDoesNotEndTheWaitOfSubscribed(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ dashboards, panels, panelBytes, outboxBytes int }{
		"many panels":     {1, 150, 20_000, 8 << 20},
		"small outbox":    {1, 20, 20_000, 1 << 20},
		"many dashboards": {100, 30, 20_000, 8 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			w := newNearWorld(t, shortLatency, func(c *simnode.Config) {
				c.Worker = func(c *session.Config) { c.OutboxBytes = test.outboxBytes }
			})
			writer := w.Join(0, "realm1")
			for i := range test.panels {
				w.request(writer, fmt.Sprintf(`[16,1,{"acknowledge":true,"retain":true},"plant.%d",[%q]]`,
					i, strings.Repeat("x", test.panelBytes)))
			}
			timeoutsBefore := w.timeouts(0)

			var pages []*simtest.Tenant
			for range test.dashboards {
				pages = append(pages, w.joinOnLoop(writer.Loop, "realm1"))
			}
			for _, page := range pages {
				w.sendAtOnce(page, `[32,1,{"match":"prefix","get_retained":true},"plant."]`)
			}
			for range 900 { // each iteration sends one page of the replays
				w.Advance(10 * time.Microsecond)
			}

			if slices.ContainsFunc(pages, func(page *simtest.Tenant) bool { return len(page.Received) > 0 }) {
				t.Error("a dashboard got SUBSCRIBED before the near nodes could confirm it")
			}
			for _, page := range pages {
				w.await(page, 1+test.panels)
			}
			if got := w.timeouts(0) - timeoutsBefore; got != 0 {
				t.Errorf("counted %d timeouts, want none", got)
			}
		})
	}
}

func TestCallsFailWhenTheirCalleeClosesBehindAnAuthorizer(t *testing.T) {
	t.Parallel()
	w := newNearWorld(t, shortLatency, func(c *simnode.Config) {
		rules, _ := auth.NewRules([]auth.Rule{
			{URI: "open.", Match: wamp.Prefix, Allow: auth.ActionsOf(auth.Call, auth.Register)},
		})
		realm := guardedRealm(t, "services", false)
		realm.Roles[auth.RoleAnonymous].Rules = rules
		c.ExtraRealms = append(c.ExtraRealms, realm)
	})
	authorizer := w.Join(0, "services")
	w.request(authorizer, `[64,1,{},"open.authorize"]`)
	callee := w.Join(0, "services")
	w.request(callee, `[64,1,{},"open.work"]`)
	caller := w.Join(0, "services")
	w.sendAtOnce(caller, `[48,1,{},"open.work"]`, `[48,2,{},"open.work"]`)
	w.await(callee, 2)

	w.sendAtOnce(callee, `[16,2,{},"guarded.report"]`)
	if callee.Loop.Paused[callee.Conn] {
		t.Error("the node does not read from the callee, so it cannot notice a close")
	}
	w.sendAtOnce(callee, `[70,2,{},["done"]]`)
	callee.Leave()
	w.Advance(time.Millisecond)
	if got := caller.Take(); !strings.HasPrefix(got, `[8,48,1,{},"wamp.error.canceled"`) {
		t.Errorf("after the close, the caller got %q, want an error for the call without a response", got)
	}

	authorizer.Request(`[70,1,{},[true]]`)
	w.Advance(time.Millisecond)
	if got := caller.Take(); got != `[50,2,{},["done"]]` {
		t.Errorf("after the decision, the caller got %q, want the result that the callee had sent", got)
	}
}

func TestPublicationsBehindARequiredRetentionSurviveAReset(t *testing.T) {
	t.Parallel()
	w := newNearWorld(t, shortLatency)
	reader := w.Join(0, "realm1")
	w.request(reader, `[32,1,{},"readings"]`)
	device := w.Join(0, "realm1")
	var unread [][]byte
	for _, m := range publications(200, 10) {
		unread = append(unread, []byte(m))
	}

	device.Loop.Handler.Received(device.Conn, []byte(`[16,1,{"x_retain_required":true},"state",[1]]`))
	device.Loop.Handler.(transport.UnreadInput).ReceivedBeforeReset(device.Conn, unread, true)
	device.Leave()

	w.await(reader, len(unread))
}

package worker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
)

// rateLimitedClient is a session that repeats a message at times that the test controls.
type rateLimitedClient struct {
	*routertest.Bench
	conn   session.Conn
	now    int64
	paused bool
	pauses int
	closed bool
}

func newRateLimitedClient(t *testing.T, realm string) *rateLimitedClient {
	b := routertest.NewBench(t, 1)
	c, _ := b.JoinRealm(realm, wamp.JSON)
	return &rateLimitedClient{Bench: b, conn: c, now: 1}
}

func (c *rateLimitedClient) step(in worker.Input) {
	in.Now = c.now
	for _, e := range c.Worker.Step(&in, nil) {
		switch e.Kind {
		case session.FxPause:
			c.paused = true
			c.pauses++
		case session.FxResume:
			c.paused = false
		case session.FxClose:
			c.closed = true
		}
	}
}

func (c *rateLimitedClient) send(msg string) {
	c.step(worker.Input{Kind: worker.InMessage, Conn: c.conn, Bytes: []byte(msg)})
}

// advance advances time in ticks, as a loop does.
func (c *rateLimitedClient) advance(d time.Duration) {
	for end := c.now + int64(d); c.now < end; {
		c.now = min(end, c.now+int64(10*time.Millisecond))
		c.step(worker.Input{Kind: worker.InTick})
	}
}

const publishMessage = `[16,1,{},"com.a"]`

// TestRateLimitThrottlesSession checks that a session above its rate is throttled until it has
// caught up.
func TestRateLimitThrottlesSession(t *testing.T) {
	c := newRateLimitedClient(t, "rated") // 100 per second, with a burst of 50
	for range 50 {
		c.send(publishMessage)
	}
	if c.paused {
		t.Fatal("the session was paused within its burst")
	}
	c.send(publishMessage)
	if !c.paused {
		t.Fatal("the session was not paused after its burst")
	}
	sent := 0
	for range 1000 { // ten seconds of a client that never stops
		c.advance(10 * time.Millisecond)
		for !c.paused {
			c.send(publishMessage)
			sent++
		}
	}
	if sent < 990 || sent > 1010 {
		t.Errorf("%d messages in ten seconds, not 1000", sent)
	}
	if c.pauses > 210 {
		t.Errorf("the session was paused %d times, which wastes the loop's time", c.pauses)
	}
	c.advance(time.Second)
	c.send(publishMessage)
	if c.paused || c.Worker.Stats().Throttled == 0 {
		t.Errorf("paused: %v, counted: %d", c.paused, c.Worker.Stats().Throttled)
	}
}

// Without a grace period, a session that floods for an hour is limited to its rate, but never
// closed.
func TestRateLimitWithoutGraceNeverCloses(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	c := newRateLimitedClient(t, "rated")
	sent := 0
	for end := c.now + int64(time.Hour); c.now < end; c.advance(50 * time.Millisecond) {
		for !c.paused && !c.closed {
			c.send(publishMessage)
			sent++
		}
	}
	s := c.Worker.Stats()
	if c.closed || s.RateClosed != 0 || s.Sessions != 1 {
		t.Errorf("closed: %v, %d for their rate, %d sessions", c.closed, s.RateClosed, s.Sessions)
	}
	if most := 100*3600 + 100; sent < most*9/10 || sent > most || s.Throttled == 0 {
		t.Errorf("%d messages in an hour at 100 per second, throttled %d times", sent, s.Throttled)
	}
}

// With a grace period, a session that never catches up is closed when it ends. One that catches up
// occasionally stays open.
func TestRateLimitClosesSessionAfterGrace(t *testing.T) {
	const grace = time.Minute
	c := newRateLimitedClient(t, "rated")
	c.Worker.SetRateGrace(int64(grace))
	start := c.now
	for !c.closed && c.now-start < int64(2*grace) {
		for !c.paused && !c.closed {
			c.send(publishMessage)
		}
		c.advance(50 * time.Millisecond)
	}
	if d := time.Duration(c.now - start); !c.closed || d < grace || d > grace+2*time.Second {
		t.Errorf("closed: %v, after %v", c.closed, d)
	}
	if s := c.Worker.Stats(); s.RateClosed != 1 || s.Sessions != 0 || c.Worker.ThrottledSessions() != 0 {
		t.Errorf("%+v, %d held", s, c.Worker.ThrottledSessions())
	}
	c = newRateLimitedClient(t, "rated")
	c.Worker.SetRateGrace(int64(grace))
	for range 10 {
		for until := c.now + int64(20*time.Second); c.now < until; c.advance(50 * time.Millisecond) {
			for !c.paused {
				c.send(publishMessage)
			}
		}
		c.advance(2 * time.Second)
	}
	if c.closed || c.Worker.ThrottledSessions() > 1 {
		t.Error("a session that catches up is closed")
	}
}

func TestLargePublicationsCountTowardsTheRate(t *testing.T) {
	for _, c := range []struct{ payloadKiB, wantPerMinute int }{{3, 6000}, {13, 600}, {103, 60}, {1003, 6}} {
		client := newRateLimitedClient(t, "rated") // 100 per second
		message := `[16,1,{},"a.b",["` + strings.Repeat("x", c.payloadKiB<<10) + `"]]`

		sent := 0
		for end := client.now + int64(time.Minute); client.now < end; client.advance(10 * time.Millisecond) {
			for ; !client.paused && sent <= 2*c.wantPerMinute; sent++ {
				client.send(message)
			}
		}

		if sent < c.wantPerMinute || sent > c.wantPerMinute*102/100+1 {
			t.Errorf("%d publications of %d KiB in a minute, want about %d", sent, c.payloadKiB, c.wantPerMinute)
		}
	}
}

func TestPauseForLargePublicationsNeverEndsTheSession(t *testing.T) {
	c := newRateLimitedClient(t, "rated")
	c.Worker.SetRateGrace(int64(time.Second))
	message := `[16,1,{},"a.b",["` + strings.Repeat("x", 500<<10) + `"]]`

	for end := c.now + int64(time.Minute); c.now < end && !c.closed; c.advance(50 * time.Millisecond) {
		if !c.paused {
			c.send(publishMessage)
			c.send(message)
		}
	}

	if c.closed || c.pauses < 10 {
		t.Errorf("closed: %v, after %d pauses, want an open session that was paused after each", c.closed, c.pauses)
	}
}

// TestTableChangesCostMoreRate checks that changes that are replicated to every node count more
// against the rate.
func TestTableChangesCostMoreRate(t *testing.T) {
	c := newRateLimitedClient(t, "rated")
	n := 0
	for !c.paused && n < 100 {
		c.send(`[34,1,7]`)
		n++
	}
	if n != 51 {
		t.Errorf("paused after %d changes, want one more than the burst of 50", n)
	}

	n = 0
	for end := c.now + int64(time.Minute); c.now < end; c.advance(50 * time.Millisecond) {
		for ; !c.paused; n++ {
			c.send(`[34,1,7]`)
		}
	}
	if n < 290 || n > 300 { // each costs 20, and the rate is 100
		t.Errorf("%d changes in a minute, want 300", n)
	}
}

func TestNewRateAppliesToABusySessionAtOnce(t *testing.T) {
	for name, test := range map[string]struct {
		message       string
		before, after route.SessionLimits
		want          int // messages in the second after the reload
	}{
		"raised": {
			publishMessage, route.SessionLimits{Rate: 200, Burst: 4000}, route.SessionLimits{Rate: 2000, Burst: 4000},
			2000,
		},
		"lowered": {
			publishMessage, route.SessionLimits{Rate: 2000, Burst: 4000}, route.SessionLimits{Rate: 200, Burst: 4000},
			200,
		},
		"smaller burst": {
			publishMessage, route.SessionLimits{Rate: 200, Burst: 4000}, route.SessionLimits{Rate: 200, Burst: 50}, 200,
		},
		"raised during a long pause": {
			`[34,1,7]`, route.SessionLimits{Rate: 1, Burst: 50}, route.SessionLimits{Rate: 2000, Burst: 50}, 100,
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := routertest.NewBench(t, 1)
			b.Reload([]route.RealmConfig{{Name: "r", Limits: test.before}})
			conn, _ := b.Join(wamp.JSON)
			c := &rateLimitedClient{Bench: b, conn: conn, now: 1}
			for !c.paused {
				c.send(test.message)
			}

			b.Reload([]route.RealmConfig{{Name: "r", Limits: test.after}})
			c.paused = !slices.ContainsFunc(b.Effects, func(e session.Effect) bool {
				return e.Kind == session.FxResume
			})
			sent := 0
			for range 100 {
				c.advance(10 * time.Millisecond)
				for ; !c.paused; sent++ {
					c.send(test.message)
				}
			}

			if sent < test.want*8/10 || sent > test.want*11/10 {
				t.Errorf("the session sent %d messages in the second after the reload, want about %d", sent, test.want)
			}
		})
	}
}

func TestReloadAnnouncesNewLimitsOnRequest(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	asking := joined(c, `[1,"r",{"roles":{"subscriber":{"features":{"x_limit_changes":true}}}}]`)
	other := joined(c, revocable, `[32,1,{},"`+wamp.TopicLarge+`"]`)

	for _, step := range []struct {
		limits route.SessionLimits
		want   string // empty if nothing is announced
	}{
		{route.SessionLimits{Rate: 100, Calls: 8}, `[{"calls":8,"change_burst":100,"change_interval":200}]`},
		{route.SessionLimits{Rate: 100, Calls: 8, Subscriptions: 5}, ""},
		{route.SessionLimits{Rate: 100, Calls: 9}, `[{"calls":9,"change_burst":100,"change_interval":200}]`},
		{route.SessionLimits{Calls: 9}, `[{"calls":9,"change_burst":0,"change_interval":0}]`},
	} {
		asking.Received = nil
		c.Nodes[0].Reload([]route.RealmConfig{{Name: "r", Limits: step.limits}})

		if step.want != "" {
			wantOnly(t, asking, "[36,7436462696720749,", step.want)
		} else if len(asking.Received) != 0 {
			t.Errorf("the limits %+v caused %q, want no message", step.limits, asking.Received)
		}
	}

	if len(other.Received) != 0 {
		t.Errorf("a client without x_limit_changes got %q, want no message", other.Received)
	}
}

func TestInboxesFollowTheMemoryOfTheNode(t *testing.T) {
	const queueBytes, deviceCount, readingBytes = 3 << 20, 50, 10_000
	c := routertest.New(t, 1, 1, 0, session.Limits{QueueBytes: queueBytes})
	joined(c, `[1,"ruled",{"roles":{"callee":{}}}]`, `[64,1,{},"com.auth.ask"]`) // never responds
	reading := fmt.Sprintf(`[16,1,{},"com.mine",[%q]]`, strings.Repeat("x", readingBytes))

	var devices []*routertest.Client
	for range deviceCount {
		devices = append(devices, joined(c, `[1,"asked",{"roles":{"publisher":{}}}]`, `[16,1,{},"com.mine"]`))
	}
	c.Now += int64(2 * time.Second) // reading ahead begins
	c.FeedAllWorkers(worker.Input{Kind: worker.InTick})
	c.Settle()

	readBytes := 0
	for _, device := range devices {
		for ; !device.Paused && readBytes < 10*queueBytes; readBytes += readingBytes {
			c.SendAndSettle(device, reading)
		}
	}

	if readBytes < queueBytes/2 || readBytes > queueBytes*3/2 {
		t.Errorf("the worker has read %d bytes behind a hanging authorizer, want about %d", readBytes, queueBytes)
	}
}

func TestPingsCountAsOrdinaryMessages(t *testing.T) {
	c := newRateLimitedClient(t, "rated")

	for range 500 { // at half the rate
		c.send(`[34,1,1]`)
		c.send(`[34,2,2]`)
		c.advance(40 * time.Millisecond)
	}

	if c.pauses != 0 {
		t.Errorf("the session was paused %d times, want never", c.pauses)
	}
}

func TestNoThrottlingWithoutRateLimit(t *testing.T) {
	c := newRateLimitedClient(t, "r")
	for range 100_000 {
		c.send(publishMessage)
	}
	if c.paused || c.Worker.Stats().Throttled != 0 {
		t.Error("slowed")
	}
}

// A message above the role's limit fails with an error if a response is due, and the session and
// its calls continue. The transport still accepts the node's limit, which its handshake announces.
func TestOversizedMessageFailsOnlyItsRequest(t *testing.T) {
	b := routertest.NewBench(t, 1)
	b.Step(worker.Input{Kind: worker.InOpened, Conn: 1, Serializer: wamp.JSON})
	fx := b.FeedMessage(1, []byte(`[1,"small",`+routertest.CancelAndProgressFeatures+`]`))
	if i := slices.IndexFunc(fx, func(e session.Effect) bool {
		return e.Kind == session.FxSetMessageLimit
	}); i < 0 || fx[i].N != worker.DefaultMessageBytes {
		t.Errorf("joining gave the effects %+v, want the connection's message limit set to the default", fx)
	}

	c := routertest.New(t, 1, 1, 0, session.Limits{})
	a := c.Connect("a", 0, 0, wamp.JSON, 0)
	z := c.Connect("z", 0, 0, wamp.JSON, 0)
	progressive := strings.ReplaceAll(routertest.CancelAndProgressFeatures,
		`"call_canceling":true`, `"call_canceling":true,"progressive_call_invocations":true`)
	for _, x := range []*routertest.Client{a, z} {
		c.SendAndSettle(x, `[1,"small",`+progressive+`]`)
	}
	long := `["` + strings.Repeat("x", 1000) + `"]`
	refused := func(x *routertest.Client, what string) {
		t.Helper()
		if len(x.Received) != 1 || !strings.HasPrefix(x.Received[0], "[8,"+what+",") ||
			!strings.Contains(x.Received[0], wamp.ErrPayloadSizeExceeded) {
			t.Errorf("the request %s got the responses %q, want only payload_size_exceeded", what, x.Received)
		}
		x.Received = nil
	}
	c.SendAndSettle(z, `[64,1,{},"com.a"]`)
	a.Received = nil
	z.Received = nil
	c.SendAndSettle(a, `[16,1,{},"com.a",`+long+`]`)
	if len(a.Received) != 0 {
		t.Errorf("an unacknowledged PUBLISH got %q", a.Received)
	}
	c.SendAndSettle(a, `[16,2,{"acknowledge":true},"com.a",`+long+`]`)
	refused(a, "16,2")
	c.SendAndSettle(a, `[48,3,{},"com.a",`+long+`]`)
	refused(a, "48,3")
	c.SendAndSettle(a, `[48,4,{"progress":true},"com.a",`+long+`]`)
	refused(a, "48,4")
	c.SendAndSettle(a, `[48,4,{},"com.a",["the rest"]]`)
	if len(a.Received)+len(z.Received) != 0 {
		t.Errorf("the rest of a call that has failed: %q, %q", a.Received, z.Received)
	}
	c.SendAndSettle(a, `[32,5,{},"com.`+strings.Repeat("x", 1000)+`"]`)
	refused(a, "32,5")

	id := 0
	invoked := func() int {
		t.Helper()
		id++
		if len(z.Received) != 1 || !strings.HasPrefix(z.Received[0], fmt.Sprintf("[68,%d,", id)) {
			t.Fatalf("the callee got %q", z.Received)
		}
		z.Received = nil
		return id
	}
	c.SendAndSettle(a, `[48,6,{},"com.a"]`)
	c.SendAndSettle(z, fmt.Sprintf(`[70,%d,{},%s]`, invoked(), long))
	refused(a, "48,6")
	refused(z, "70,1")
	c.SendAndSettle(a, `[48,7,{},"com.a"]`)
	c.SendAndSettle(z, fmt.Sprintf(`[8,68,%d,{},"com.wrong",%s]`, invoked(), long))
	if len(a.Received) != 1 || a.Received[0] != `[8,48,7,{},"com.wrong"]` {
		t.Errorf("an ERROR of the callee: %q", a.Received)
	}
	a.Received = nil
	c.SendAndSettle(a, `[48,8,{"progress":true},"com.a"]`)
	invoked()
	c.SendAndSettle(a, `[48,8,{"progress":true},"com.a",`+long+`]`)
	refused(a, "48,8")
	if len(z.Received) != 1 || !strings.HasPrefix(z.Received[0], "[69,3,") {
		t.Errorf("the callee of a call that has failed: %q", z.Received)
	}
	if n := c.Nodes[0].Workers[0].Stats().Oversized; n != 8 || a.Closed || z.Closed {
		t.Errorf("%d messages were counted; closed: %v, %v", n, a.Closed, z.Closed)
	}
	c.DisconnectAll()
	c.ExpectNoStateLeft()
}

// Large lists count against the rate by their size, but one never pauses a session for much more
// than a second.
func TestLargeResponsesCountAgainstRate(t *testing.T) {
	c := newRateLimitedClient(t, "rated") // 100 per second, with a burst of 50
	request := 0
	list := func(bytes int) {
		request++
		var token uint64
		in := worker.Input{
			Kind:  worker.InMessage,
			Now:   c.now,
			Conn:  c.conn,
			Bytes: fmt.Appendf(nil, `[48,%d,{},"wamp.session.list"]`, request),
		}
		for _, e := range c.Worker.Step(&in, nil) {
			switch e.Kind {
			case session.FxQuery:
				token = e.Token
			case session.FxPause:
				c.paused = true
			}
		}
		raw := []byte(`"` + strings.Repeat("x", bytes) + `"`)
		c.step(worker.Input{
			Kind:     worker.InQueryResponse,
			Token:    token,
			Response: &route.Response{Payload: codec.Payload{N: 1, Raw: raw}},
		})
	}
	lists := 0
	for range 100 { // ten seconds
		for !c.paused && lists < 1000 {
			list(10 << 10)
			lists++
		}
		c.advance(100 * time.Millisecond)
	}
	if lists < 90 || lists > 100 { // each counts for eleven messages
		t.Errorf("%d lists of ten KiB in ten seconds at 100 messages a second", lists)
	}
	c.advance(2 * time.Second)
	list(4 << 20)
	if !c.paused {
		t.Error("a list of four MiB costs nothing")
	}
	c.advance(1100 * time.Millisecond)
	if c.paused {
		t.Error("a large list paused the session for more than a second")
	}
}

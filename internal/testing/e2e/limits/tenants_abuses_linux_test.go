package limits

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"syscall"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

// reconnectUntilRefused sends a batch of requests in each of many sessions, until all requests of a
// session fail. Each SESSION in the request becomes the number of the session.
func (u *tenantUser) reconnectUntilRefused(batch int, request string) {
	for session := range 10_000 {
		failed := u.login().RequestMany(batch, strings.ReplaceAll(request, "SESSION", fmt.Sprint(session)))
		u.closeFrom(len(u.conns) - 1)
		if failed == batch {
			return
		}
	}
	u.t.Fatalf("%.60s is never refused", request)
}

// abuse takes all that one user can get of a pool. The connections that it opens stay open while
// the other tenant is checked.
type abuse struct {
	pool string // as the manual names it
	// alarm is the limit that the alarm names, if that is not the pool. At this memory limit,
	// another one refuses first.
	alarm string
	run   func(s *scene)
	// use is the other tenant's request for the pool, unless checkOrdinaryRequests has one. If the
	// pool drains by itself, run makes that request.
	use func(bob *tenantUser)
	// isDurable, in the first abuse of a series, makes the realms durable and gives the topics
	// below app.ledger. the option disks.
	isDurable bool
}

// noAlarm marks a pool without an alarm. Its abuse checks a counter instead.
const noAlarm = "none"

func filler(bytes int) string { return strings.Repeat("x", bytes) }

// publishToEach publishes an event of that size to each of the topics PREFIX1 to PREFIXn.
func (u *tenantUser) publishToEach(prefix string, n, bytes int) {
	u.login().RequestMany(n, `[16,%[1]d,{"acknowledge":true},"`+prefix+`%[1]d",["`+filler(bytes)+`"]]`)
}

// registerSilently registers a procedure that never responds.
func (u *tenantUser) registerSilently(procedure string) {
	callee := u.login()
	callee.Request(`[64,%d,{"force_reregister":true},"` + procedure + `"]`)
	go io.Copy(io.Discard, callee.In)
}

// abuses has series that each run on a fresh cluster, because the pools add up to more than the
// memory limit, and because an alarm lasts. Within a series, the pools of stored state come last,
// because they stay full.
var abuses = [][]abuse{{
	{pool: "limits.input_total", run: func(s *scene) {
		var sending sync.WaitGroup
		partial := e2e.RawFrame(nil, 200<<10, []byte(filler(190<<10)))
		for range 900 {
			c := s.eve.login()
			sending.Go(func() { c.Raw(partial) })
		}
		sending.Wait()
	}},
	{pool: "limits.outbox_total", run: func(s *scene) {
		for i := range 30 {
			s.eve.login().Request(`[32,%d,{},"app.unread.` + fmt.Sprint(i+1) + `"]`)
		}
		for range 6 {
			s.eve.publishToEach("app.unread.", 30, 1<<20)
		}
		patterns := s.eve.login()
		for i := range 100 {
			patterns.Request(`[32,%d,{"match":"prefix"},"app.` + filler(i+1) + `"]`)
		}
		s.eve.publishToEach("app."+filler(100), 1, 2<<20)
	}},
	{pool: "delayed events", run: func(s *scene) {
		for i := range 60 {
			s.eve.login().Request(`[32,%d,{"x_newest":15000},"app.delayed.` + fmt.Sprint(i+1) + `"]`)
		}
		s.eve.publishToEach("app.delayed.", 60, 1)
		s.eve.publishToEach("app.delayed.", 60, 900<<10)
	}},
	{pool: "pending authentication requests", run: func(s *scene) {
		s.eve.registerSilently("app.authorize")
		msg := []byte(`[16,1,{},"authorized.never",["` + filler(1<<20) + `"]]`)
		for range 100 {
			s.eve.login().Send(msg)
		}
	}},
	{pool: "bridge_requests", run: func(s *scene) {
		s.eve.registerSilently("app.slow")
		for range 400 {
			s.eve.sendHTTP("POST", "/call", `{"procedure":"app.slow"}`, 0)
		}
	}},
	{pool: "http_memory", run: func(s *scene) {
		body := `{"topic":"app.news","args":["` + filler(1000<<10)
		for range 300 {
			s.eve.sendHTTP("POST", "/publish", body, 3)
		}
	}},
	{pool: "event_streams", run: func(s *scene) {
		for status := http.StatusOK; status == http.StatusOK; {
			status, _ = s.eve.http("GET", "/subscribe?topic=app.news", "")
		}
	}},
	{pool: "longpoll_transports", run: func(s *scene) {
		for refusal := ""; refusal == ""; {
			_, refusal = s.eve.openLongPoll()
		}
	}},
	{pool: "limits.connections", run: func(s *scene) {
		for refusal := ""; refusal == ""; {
			_, refusal = s.eve.tryLogin()
		}
	}},
	{pool: "pending meta calls", run: abuseMetaCalls},
	{pool: "limits.kept_bytes", run: func(s *scene) {
		reader := s.eve.login()
		reader.RequestMany(40, `[32,%[1]d,{"x_keep":true},"app.kept.%[1]d"]`)
		go io.Copy(io.Discard, reader.In)
		for range 5 {
			s.eve.publishToEach("app.kept.", 40, 150<<10)
		}
	}},
	{pool: "limits.history_bytes", run: func(s *scene) {
		for session := range 20 {
			s.eve.publishToEach(fmt.Sprint("app.chat.", session, "."), 100, 12<<10)
		}
	}},
	{pool: "limits.retained_tombstones", run: func(s *scene) {
		s.eve.reconnectUntilRefused(500, `[48,%[1]d,{},"kleeblatt.retained.clear",["app.never.SESSION.%[1]d"]]`)
	}},
	{pool: "limits.retained_total", run: func(s *scene) {
		s.eve.reconnectUntilRefused(20,
			`[16,%[1]d,{"acknowledge":true,"x_retain_required":true},"app.state.SESSION.%[1]d",["`+filler(8<<10)+`"]]`)
	}},
	{pool: "limits.tables_total", run: func(s *scene) {
		s.eve.reconnectUntilRefused(100,
			`[32,%[1]d,{"x_presence":{"about":"`+filler(900)+`"}},"app.room.SESSION.%[1]d"]`)
	}},
}, {
	{pool: "limits.compressors", run: abuseCompressors, use: (*tenantUser).checkCompression},
	{pool: "stored call data", run: abuseCallData, use: (*tenantUser).checkStoredCalls},
	{pool: "bridge_logins", run: abuseBridgeLogins},
	{pool: "cleared histories", run: abuseClearedHistories, use: (*tenantUser).checkHistoryClear},
}, {
	{pool: "history reads", run: abuseHistoryReads},
	{pool: "pending barriers and claims", run: abuseBarrierCalls},
	{pool: "pending barriers and claims", alarm: "limits.tables_total", run: abuseBarriersAndClaims},
	{pool: "pending lists", run: abuseLists},
}, {
	{
		pool:  "checks for corrections",
		alarm: noAlarm,
		run:   abuseTestamentChecks,
		use:   (*tenantUser).checkRetainedTestament,
	},
	{pool: "limits.tables_total", run: abuseKeptSubscriptions, use: (*tenantUser).checkRecovery},
}, {
	{pool: "limits.synced_history_bytes", isDurable: true, run: func(s *scene) {
		s.eve.reconnectUntilRefused(10,
			`[16,%[1]d,{"acknowledge":true},"app.ledger.SESSION.%[1]d",["`+filler(100<<10)+`"]]`)
	}, use: func(bob *tenantUser) {
		bob.login().Must(`[16,%d,{"acknowledge":true},"app.ledger.own",["entry"]]`)
	}},
}, {
	{pool: "revocations per realm", run: abuseRevocations, use: (*tenantUser).checkRevocation},
	{pool: "revocations of all realms", run: abuseAllRevocations, use: (*tenantUser).checkRevocation},
}, {
	{pool: "longpoll_forwarding", run: abuseForwardedPolls},
}}

// abuseForwardedPolls opens all the transports that the peer allows, and polls each through the
// other node. Sends whose bodies never end then ask for more.
func abuseForwardedPolls(s *scene) {
	var paths []string
	for eve := s.eve.on(s.peer); ; {
		path, refusal := eve.openLongPoll()
		if refusal != "" {
			break
		}
		paths = append(paths, path)
	}

	for _, path := range paths {
		s.eve.sendHTTP("POST", path+"/receive", "", 0)
	}
	for range 300 {
		s.eve.sendHTTP("POST", paths[0]+"/send", "[", 3)
	}
	s.awaitAlarm("longpoll_forwarding")

	path, refusal := s.bob.on(s.peer).openLongPoll()
	if refusal != "" {
		s.T.Fatalf("the other tenant cannot log in on the peer: %s", refusal)
	}
	s.bob.http("POST", path+"/send", `[32,1,{},"app.news"]`)
	if status, text := s.bob.http("POST", path+"/receive", ""); !strings.HasPrefix(text, "[33,") {
		s.T.Errorf("the other tenant's forwarded poll returned %d %s, want SUBSCRIBED", status, text)
	}
}

func abuseCompressors(s *scene) {
	for s.eve.compressesWithContext() {
	}
	for range 100 {
		s.eve.loginCompressed()
	}
}

// abuseCallData fills the pool for rerouting, and then that for progressive calls.
func abuseCallData(s *scene) {
	procedure := "app." + filler(1000)
	s.eve.registerSilently(procedure)
	for range 5 {
		c := s.eve.login()
		c.Raw(c.Frames(50, `[48,%d,{},"`+procedure+`",["`+filler(200<<10)+`"]]`))
	}
	s.awaitAlarm("stored call data")
	for range 1000 {
		c := s.eve.login() // stays below its own limit
		c.Raw(c.Frames(200, `[48,%d,{"progress":true},"`+procedure+`"]`))
		if strings.Contains(string(c.Request(`[32,%d,{},"app.news"]`).Payload.Raw), "stored call data") {
			return
		}
	}
	s.T.Fatal("progressive calls are never refused")
}

// abuseBridgeLogins sends passwords, which wait for an authenticator that does not respond.
func abuseBridgeLogins(s *scene) {
	s.eve.registerSilently("app.authenticate")
	for i := range 2000 {
		password := base64.StdEncoding.EncodeToString(fmt.Append(nil, "eve:", i))
		fmt.Fprintf(
			s.eve.dial(),
			"POST /publish?realm=%s HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Basic %s\r\nContent-Length: 0\r\n\r\n",
			s.eve.realm,
			password,
		)
	}
}

// flood is requests that are ready to be sent. Each gets one response.
type flood struct {
	from     *e2e.RawPeer
	requests int
	frames   []byte
}

// isRefused sends the floods, and reports whether a response names the limit.
func isRefused(limit string, floods ...flood) bool {
	refusals := make(chan bool, len(floods))
	for _, f := range floods {
		go f.from.Raw(f.frames)
		go func() {
			refused := false
			for i := 0; i < f.requests && !refused; i++ {
				m, err := f.from.Next()
				refused = err == nil && strings.Contains(string(m.Payload.Raw), limit)
			}
			refusals <- refused
		}()
	}
	for range floods {
		if <-refusals {
			return true
		}
	}
	return false
}

// floodWhilePeerStalls stops the peer, so that the floods wait for it, until the limit refuses
// them. Then bob sends his requests. On a busy machine the node may give up on the peer before the
// pool is full, so there are several attempts.
func (s *scene) floodWhilePeerStalls(limit string, prepare func() []flood, bob *e2e.RawPeer, requests ...string) {
	for range 10 {
		floods := prepare()
		s.peer.Signal(syscall.SIGSTOP)
		refused := isRefused(limit, floods...)
		if refused {
			for _, request := range requests {
				bob.Must(request)
			}
			s.awaitAlarm(limit)
		}
		s.peer.Signal(syscall.SIGCONT)
		s.AwaitMesh()
		if refused {
			return
		}
		for _, f := range floods {
			f.from.Conn.Close()
		}
	}
	s.T.Fatalf("no response names %s", limit)
}

// abuseMetaCalls counts the subscribers of a topic that has one on the peer.
func abuseMetaCalls(s *scene) {
	request := func(u *tenantUser) string {
		elsewhere := &tenantUser{t: u.t, node: s.peer, realm: u.realm, name: u.name}
		id := elsewhere.login().Must(`[32,%d,{"x_barrier":10000},"app.counted"]`).ID
		return `[48,%d,{},"wamp.subscription.count_subscribers",[` + fmt.Sprint(id) + `]]`
	}
	const calls = 10_000
	count := request(s.eve)
	s.floodWhilePeerStalls("pending meta calls", func() []flood {
		c := s.eve.login()
		return []flood{{c, calls, c.Frames(calls, count)}}
	}, s.bob.login(), request(s.bob))
}

// canceledCalls returns n calls that take turns among the requests, each followed by its CANCEL.
// The node stops reading from a session that waits for two long results, but not from one that has
// given up on them.
func canceledCalls(p *e2e.RawPeer, n int, requests ...string) flood {
	f := flood{from: p, requests: n}
	for i := range n {
		f.frames = append(f.frames, p.Frames(1, requests[i%len(requests)])...)
		cancel := fmt.Appendf(nil, `[49,%d,{}]`, p.LastID)
		f.frames = e2e.RawFrame(f.frames, len(cancel), cancel)
	}
	return f
}

// abuseHistoryReads reads the histories of many topics again and again.
func abuseHistoryReads(s *scene) {
	const topics, calls = 500, 50_000
	last := func(id uint64) string { return `[48,%d,{},"kleeblatt.session.last",[` + fmt.Sprint(id) + `,10]]` }
	bob := s.bob.login()
	s.floodWhilePeerStalls("history reads", func() []flood {
		c := s.eve.login()
		c.Raw(c.Frames(topics, `[32,%[1]d,{},"app.chat.%[1]d"]`))
		var requests []string
		for range topics {
			requests = append(requests, last(c.Response().ID))
		}
		return []flood{canceledCalls(c, calls, requests...)}
	}, bob, last(bob.Must(`[32,%d,{},"app.chat.general"]`).ID))
}

func abuseBarrierCalls(s *scene) {
	const calls = 10_000
	s.floodWhilePeerStalls("pending barriers and claims", func() (floods []flood) {
		for range 3 {
			c := s.eve.login()
			change := c.Frames(1, `[32,%d,{},"app.unconfirmed.`+rand.Text()+`"]`)
			floods = append(
				floods,
				flood{
					c,
					1 + calls,
					append(change, c.Frames(calls, `[48,%d,{},"kleeblatt.retained.clear",["app.pending"]]`)...),
				},
			)
		}
		return floods
	}, s.bob.login(), `[48,%d,{},"kleeblatt.retained.clear",["app.pending"]]`)
}

// abuseBarriersAndClaims subscribes with x_barrier, and registers.
func abuseBarriersAndClaims(s *scene) {
	const requests = 40_000
	s.floodWhilePeerStalls("limits.tables_total", func() (floods []flood) {
		for i, request := range []string{
			`[32,%[1]d,{"x_barrier":3000},`, `[32,%[1]d,{"x_barrier":3000},`, `[64,%[1]d,{},`,
		} {
			c := s.eve.login()
			floods = append(floods, flood{c, requests, c.Frames(requests, request+`"app.`+fmt.Sprint(i)+`.%[1]d"]`)})
		}
		return floods
	}, s.bob.login(), `[32,%d,{"x_barrier":100},"app.barrier"]`, `[64,%d,{},"app.claimed"]`)
}

// abuseLists requests lists faster than the node can encode them. It alternates between two,
// because the node caches the last.
func abuseLists(s *scene) {
	e2e.Eventually(s.T, "the tables are empty again", func() bool {
		return s.node.Metric("kleeblatt_budget_used_bytes", "limits.tables_total") < 1<<20
	})
	eve := s.eve.login()
	bob := s.bob.login()
	if failed := eve.RequestMany(40_000, `[32,%[1]d,{},"app.listed.%[1]d"]`); failed > 0 {
		s.T.Fatalf("%d subscriptions are refused", failed)
	}
	// The calls are canceled before they are refused, so only the alarm shows that.
	isRefused("pending lists",
		canceledCalls(eve, 10_000, `[48,%d,{},"wamp.subscription.list"]`, `[48,%d,{},"wamp.registration.list"]`))
	bob.Must(`[48,%d,{},"wamp.subscription.list"]`)
}

// abuseTestamentChecks leaves retained testaments on long topics. They cannot be retained, so their
// checks last for 20 s. The first round has as many as the tables can hold, which is almost enough,
// so that a busy machine needs little time for the rest.
func abuseTestamentChecks(s *scene) {
	const testaments = 256
	for _, bytes := range []int{24 << 10, 100} {
		s.eve.reconnectUntilRefused(100, `[16,%[1]d,{"acknowledge":true,"x_retain_required":true},"app.state.`+
			fmt.Sprint(bytes)+`.SESSION.%[1]d",["`+filler(bytes)+`"]]`)
	}
	reader := s.eve.login()
	reader.Must(`[32,%d,{"match":"prefix"},"app.gone."]`)
	for round, sessions := 0, 48; uncheckedTestaments(s.node) == 0; round, sessions = round+1, 8 {
		if round == 50 {
			s.T.Fatal("no check is skipped")
		}
		devices := make([]*e2e.RawPeer, sessions)
		added := make([]int, sessions)
		for i := range devices {
			devices[i] = s.eve.login()
		}
		for i, c := range devices {
			topic := fmt.Sprint("app.gone.", filler(1000), ".", round, ".", i, ".%[1]d")
			request := `[48,%[1]d,{},"wamp.session.add_testament",["` + topic +
				`",[],{}],{"publish_options":{"retain":true}}]`
			added[i] = testaments - c.RequestMany(testaments, request)
		}
		for i, c := range devices {
			c.Conn.Close()
			for range added[i] {
				reader.Expect(wamp.Event)
			}
		}
	}
}

func abuseClearedHistories(s *scene) {
	s.eve.reconnectUntilRefused(1000, `[48,%[1]d,{},"kleeblatt.history.clear",["app.chat.SESSION.%[1]d"]]`)
}

// abuseKeptSubscriptions abandons more subscriptions than the budget holds, and then holds all that
// it gets.
func abuseKeptSubscriptions(s *scene) {
	const batch = 1000
	request := func(round int) string {
		return fmt.Sprintf(`[32,%%[1]d,{"x_keep":true},"app.%s.%d.%%[1]d"]`, filler(900), round)
	}
	for round := range 40 {
		s.eve.login().RequestMany(batch, request(round))
		s.eve.closeFrom(len(s.eve.conns) - 1)
	}

	holder := s.eve.login()
	for round := range 60 {
		if holder.RequestMany(batch, request(-round-1)) == batch {
			return
		}
	}
	s.eve.t.Fatal("kept subscriptions are never refused")
}

// revokeUntilRefused revokes long token ids in fresh sessions, until the node refuses with that
// text.
func (u *tenantUser) revokeUntilRefused(text string) {
	revoke := `[48,%[1]d,{},"kleeblatt.token.revoke",["` + filler(500) + `SESSION.%[1]d"]]`
	u.reconnectUntilRefused(2000, revoke)
	refusal := u.login().Request(strings.Replace(revoke, "SESSION", "the.last", 1)).Payload.Raw
	if !strings.Contains(string(refusal), text) {
		u.t.Errorf("a further revocation: %s, want %q", refusal, text)
	}
}

// abuseRevocations leaves the node alone, which halves the CPU time of the longest abuse.
func abuseRevocations(s *scene) {
	s.peer.Stop()
	s.Nodes = s.Nodes[:1]
	s.eve.revokeUntilRefused("the realm has reached")
}

// abuseAllRevocations continues in a second realm, because the first has reached its own limit just
// before this one.
func abuseAllRevocations(s *scene) {
	s.eve.realm = "tenant." + filler(240)
	s.eve.revokeUntilRefused("of all realms")
}

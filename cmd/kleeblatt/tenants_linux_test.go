package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"
)

const (
	tenantSecret = "0123456789abcdef0123456789abcdef"
	tenantConfig = `
realms: {"tenant.*": {}}
bridge: tenant.acme
longpoll: on
limits: {connections: 6000}
history: ["tenant.*,app.chat.,match=prefix,per_topic=50"]
jwt: {secret: ` + tenantSecret + `, issuer: app, audience: kleeblatt, roles: [member], claims: {realms: realm}}
roles:
  member:
    rules:
      - {uri: app., match: prefix, allow: [subscribe, publish, call, register]}
      - {uri: wamp., match: prefix, allow: call}
      - {uri: kleeblatt., match: prefix, allow: [subscribe, call]}
    authorizer: {procedure: app.authorize, timeout: 20s}
`
	// scenarioTime bounds every connection of the test.
	scenarioTime = 5 * time.Minute
)

// tenantUser logs in with a fresh token each time.
type tenantUser struct {
	t           *testing.T
	node        *proc
	realm, name string
	tokens      int
	conns       []net.Conn
}

func (u *tenantUser) token() string {
	u.tokens++
	claims := jwt.MapClaims{
		"iss": "app", "aud": "kleeblatt", "sub": u.name, "realm": u.realm, "role": "member",
		"jti": fmt.Sprint(u.name, u.tokens), "exp": time.Now().Add(scenarioTime).Unix(),
	}
	token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(tenantSecret))
	if err != nil {
		u.t.Fatal(err)
	}
	return token
}

func (u *tenantUser) hello() string {
	return `[1,"` + u.realm + `",{"roles":{"publisher":{},"subscriber":{},"caller":{},"callee":{}},"authmethods":["ticket"]}]`
}

// tryLogin returns a session, or the text of the refusal.
func (u *tenantUser) tryLogin() (_ *rawPeer, refusal string) {
	c := dialRaw(u.t, u.node.client, speech{ser: wamp.JSON}, smallBuffer)
	c.conn.SetDeadline(time.Now().Add(scenarioTime))
	u.conns = append(u.conns, c.conn)
	c.send([]byte(u.hello()))
	c.send(fmt.Appendf(nil, `[5,%q,{}]`, u.token()))
	c.expect(wamp.Challenge)
	m, err := c.next()
	if err != nil {
		u.t.Fatal(err)
	}
	if m.Type != wamp.Welcome {
		return nil, string(m.Dict)
	}
	return c, ""
}

func (u *tenantUser) login() *rawPeer {
	u.t.Helper()
	c, refusal := u.tryLogin()
	if c == nil {
		u.t.Fatalf("%s cannot log in: %s", u.name, refusal)
	}
	return c
}

// sendHTTP sends a request whose body lacks its last missing bytes, and does not wait for the response.
func (u *tenantUser) sendHTTP(method, path, body string, missing int) net.Conn {
	conn, err := net.Dial("tcp", u.node.client)
	if err != nil {
		u.t.Fatal(err)
	}
	u.conns = append(u.conns, conn)
	conn.SetDeadline(time.Now().Add(scenarioTime))
	separator := "?"
	if strings.Contains(path, "?") {
		separator = "&"
	}
	request := fmt.Sprintf("%s %s%srealm=%s HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer %s\r\nContent-Length: %d\r\n\r\n%s",
		method, path, separator, u.realm, u.token(), len(body)+missing, body)
	if missing > 0 {
		go io.WriteString(conn, request) // the node may stop reading
		return conn
	}
	io.WriteString(conn, request)
	return conn
}

// http returns the status of a request. It returns the body too, unless that is a stream of events.
func (u *tenantUser) http(method, path, body string) (status int, text string) {
	u.t.Helper()
	response, err := http.ReadResponse(bufio.NewReader(u.sendHTTP(method, path, body, 0)), nil)
	if err != nil {
		u.t.Fatalf("%s %s: %v", method, path, err)
	}
	if strings.HasPrefix(response.Header.Get("Content-Type"), "text/event-stream") {
		return response.StatusCode, ""
	}
	content, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(content)
}

// openLongPoll logs in by long polling. It returns the first response that is a refusal.
func (u *tenantUser) openLongPoll() (refusal string) {
	keep := len(u.conns)
	defer u.closeFrom(keep)
	status, text := u.http("POST", "/longpoll/open", `{"protocols":["wamp.2.json"]}`)
	_, id, _ := strings.Cut(text, `"transport":"`)
	id, _, _ = strings.Cut(id, `"`)
	if status != http.StatusOK {
		return fmt.Sprint(status, " ", text)
	}
	for _, step := range [][2]string{{u.hello(), "[4,"}, {fmt.Sprintf(`[5,%q,{}]`, u.token()), "[2,"}} {
		u.http("POST", "/longpoll/"+id+"/send", step[0])
		status, text = u.http("POST", "/longpoll/"+id+"/receive", "")
		if !strings.HasPrefix(text, step[1]) {
			return fmt.Sprint(status, " ", text)
		}
	}
	return ""
}

func (u *tenantUser) closeFrom(first int) {
	for _, conn := range u.conns[first:] {
		conn.Close()
	}
	u.conns = u.conns[:first]
}

// ask sends a request with a new id in place of every %[1]d, and returns the response. It skips events.
func (p *rawPeer) ask(format string) *codec.Message {
	p.t.Helper()
	p.request++
	p.send(fmt.Appendf(nil, format, p.request))
	return p.response()
}

func (p *rawPeer) response() *codec.Message {
	p.t.Helper()
	for {
		m, err := p.next()
		if err != nil {
			p.t.Fatalf("%s: %v", p.name, err)
		}
		if m.Type != wamp.Event {
			return m
		}
	}
}

// askMany sends n requests at once, and returns how many failed.
func (p *rawPeer) askMany(n int, format string) (failed int) {
	p.t.Helper()
	var frames []byte
	for range n {
		p.request++
		msg := fmt.Appendf(nil, format, p.request)
		frames = rawFrame(frames, len(msg), msg)
	}
	go p.raw(frames) // the responses may fill the connection first
	for range n {
		if p.response().Type == wamp.Error {
			failed++
		}
	}
	return failed
}

// serveAll answers every invocation with true, until the connection ends.
func (p *rawPeer) serveAll() {
	for {
		m, err := p.next()
		if err != nil {
			return
		}
		result := fmt.Appendf(nil, `[70,%d,{},[true]]`, m.Request)
		p.raw(rawFrame(nil, len(result), result))
	}
}

// checkOrdinaryRequests does what the clients of an ordinary application do.
func (u *tenantUser) checkOrdinaryRequests(round int) {
	u.t.Helper()
	defer u.closeFrom(len(u.conns))
	c, name := u.login(), fmt.Sprint("r", round)
	must := func(format string) *codec.Message {
		u.t.Helper()
		m := c.ask(strings.ReplaceAll(format, "NAME", name))
		if m.Type == wamp.Error {
			u.t.Errorf("%.80s: %s %s", format, m.URI, m.Payload.Raw)
		}
		return m
	}
	must(`[32,%d,{"x_keep":true},"app.room.NAME"]`)
	must(`[32,%d,{"x_presence":{"status":"online"}},"app.room.NAME"]`)
	must(`[32,%d,{"x_newest":100,"x_barrier":100},"app.price.NAME"]`)
	must(`[32,%d,{},"authorized.NAME"]`)
	must(`[64,%d,{},"app.procedure.NAME"]`)
	must(`[48,%d,{},"wamp.session.add_testament",["app.status",["offline"],{}]]`)
	must(`[48,%d,{},"app.echo",["` + strings.Repeat("x", 200<<10) + `"]]`)
	must(`[16,%d,{"acknowledge":true,"x_retain_required":true},"app.state.NAME",["` + strings.Repeat("x", 10<<10) + `"]]`)
	must(`[48,%d,{},"kleeblatt.retained.clear",["app.state.NAME"]]`)
	must(`[48,%d,{},"wamp.session.list"]`)
	must(`[16,%d,{"acknowledge":true},"app.chat.general",["NAME"]]`)
	room := must(`[32,%d,{},"app.chat.general"]`).ID
	history := must(`[48,%d,{},"wamp.subscription.get_events",[` + fmt.Sprint(room) + `]]`)
	if !strings.Contains(string(history.Payload.Raw), `["r0"]`) {
		u.t.Errorf("the history has lost its first event: %.300s", history.Payload.Raw)
	}
	for _, request := range [][3]string{
		{"POST", "/publish", `{"topic":"app.news"}`}, {"POST", "/call", `{"procedure":"app.echo"}`}, {"GET", "/subscribe?topic=app.news", ""},
	} {
		if status, text := u.http(request[0], request[1], request[2]); status != http.StatusOK {
			u.t.Errorf("%s: %d %s", request[1], status, text)
		}
	}
	if refusal := u.openLongPoll(); refusal != "" {
		u.t.Errorf("long polling: %s", refusal)
	}
}

// reconnectUntilRefused sends a batch of requests in each of many sessions, until all requests of a session fail. Each
// SESSION in the request becomes the number of the session.
func (u *tenantUser) reconnectUntilRefused(batch int, request string) {
	for session := range 10_000 {
		failed := u.login().askMany(batch, strings.ReplaceAll(request, "SESSION", fmt.Sprint(session)))
		u.closeFrom(len(u.conns) - 1)
		if failed == batch {
			return
		}
	}
	u.t.Fatalf("%.60s is never refused", request)
}

// abuse takes all that one user can get of a pool. The connections that it opens stay open while the other tenant is checked.
type abuse struct {
	limit string // as the alarm names it
	run   func(eve *tenantUser, peer *proc)
}

func filler(bytes int) string { return strings.Repeat("x", bytes) }

// publishToEach publishes an event of that size to each of the topics PREFIX1 to PREFIXn.
func (u *tenantUser) publishToEach(prefix string, n, bytes int) {
	u.login().askMany(n, `[16,%[1]d,{"acknowledge":true},"`+prefix+`%[1]d",["`+filler(bytes)+`"]]`)
}

// registerSilently registers a procedure that never responds.
func (u *tenantUser) registerSilently(procedure string) {
	callee := u.login()
	callee.ask(`[64,%d,{"force_reregister":true},"` + procedure + `"]`)
	go io.Copy(io.Discard, callee.in)
}

// The pools of stored state come last, because they stay full.
var abuses = []abuse{
	{"limits.input_total", func(eve *tenantUser, _ *proc) {
		var sending sync.WaitGroup
		partial := rawFrame(nil, 200<<10, []byte(filler(190<<10)))
		for range 900 {
			c := eve.login()
			sending.Go(func() { c.raw(partial) })
		}
		sending.Wait()
	}},
	{"limits.outbox_total", func(eve *tenantUser, _ *proc) {
		for i := range 30 {
			eve.login().ask(`[32,%d,{},"app.unread.` + fmt.Sprint(i+1) + `"]`)
		}
		for range 6 {
			eve.publishToEach("app.unread.", 30, 1<<20)
		}
		patterns := eve.login()
		for i := range 100 {
			patterns.ask(`[32,%d,{"match":"prefix"},"app.` + filler(i+1) + `"]`)
		}
		eve.publishToEach("app."+filler(100), 1, 2<<20)
	}},
	{"delayed events", func(eve *tenantUser, _ *proc) {
		for i := range 60 {
			eve.login().ask(`[32,%d,{"x_newest":15000},"app.delayed.` + fmt.Sprint(i+1) + `"]`)
		}
		eve.publishToEach("app.delayed.", 60, 1)
		eve.publishToEach("app.delayed.", 60, 900<<10)
	}},
	{"pending authentication requests", func(eve *tenantUser, _ *proc) {
		eve.registerSilently("app.authorize")
		msg := []byte(`[16,1,{},"authorized.never",["` + filler(1<<20) + `"]]`)
		for range 100 {
			eve.login().send(msg)
		}
	}},
	{"bridge_requests", func(eve *tenantUser, _ *proc) {
		eve.registerSilently("app.slow")
		for range 400 {
			eve.sendHTTP("POST", "/call", `{"procedure":"app.slow"}`, 0)
		}
	}},
	{"http_memory", func(eve *tenantUser, _ *proc) {
		body := `{"topic":"app.news","args":["` + filler(1000<<10)
		for range 300 {
			eve.sendHTTP("POST", "/publish", body, 3)
		}
	}},
	{"event_streams", func(eve *tenantUser, _ *proc) {
		for status := http.StatusOK; status == http.StatusOK; {
			status, _ = eve.http("GET", "/subscribe?topic=app.news", "")
		}
	}},
	{"longpoll_transports", func(eve *tenantUser, _ *proc) {
		for eve.openLongPoll() == "" {
		}
	}},
	{"limits.connections", func(eve *tenantUser, _ *proc) {
		for refusal := ""; refusal == ""; {
			_, refusal = eve.tryLogin()
		}
	}},
	{"pending meta calls", func(eve *tenantUser, peer *proc) {
		// The calls wait for the peer, because it has a subscriber.
		elsewhere := &tenantUser{t: eve.t, node: peer, realm: eve.realm, name: eve.name}
		id := elsewhere.login().ask(`[32,%d,{"x_barrier":10000},"app.counted"]`).ID
		const n = 10_000
		var calls []byte
		for i := range n {
			msg := fmt.Appendf(nil, `[48,%d,{},"wamp.subscription.count_subscribers",[%d]]`, i+1, id)
			calls = rawFrame(calls, len(msg), msg)
		}
		// On a busy machine, the node may give up on the peer before it has read enough calls.
		for range 5 {
			c := eve.login()
			peer.signal(syscall.SIGSTOP)
			go c.raw(calls)
			refused := false
			for i := 0; i < n && !refused; i++ {
				refused = strings.Contains(string(c.response().Payload.Raw), "pending meta calls")
			}
			peer.signal(syscall.SIGCONT)
			if refused {
				return
			}
			(&cluster{t: eve.t, nodes: []*proc{eve.node, peer}}).awaitMesh()
		}
	}},
	{"limits.kept_bytes", func(eve *tenantUser, _ *proc) {
		reader := eve.login()
		reader.askMany(40, `[32,%[1]d,{"x_keep":true},"app.kept.%[1]d"]`)
		go io.Copy(io.Discard, reader.in)
		for range 5 {
			eve.publishToEach("app.kept.", 40, 150<<10)
		}
	}},
	{"limits.history_bytes", func(eve *tenantUser, _ *proc) {
		for session := range 20 {
			eve.publishToEach(fmt.Sprint("app.chat.", session, "."), 100, 12<<10)
		}
	}},
	{"limits.retained_tombstones", func(eve *tenantUser, _ *proc) {
		eve.reconnectUntilRefused(500, `[48,%[1]d,{},"kleeblatt.retained.clear",["app.never.SESSION.%[1]d"]]`)
	}},
	{"limits.retained_total", func(eve *tenantUser, _ *proc) {
		eve.reconnectUntilRefused(20, `[16,%[1]d,{"acknowledge":true,"x_retain_required":true},"app.state.SESSION.%[1]d",["`+filler(8<<10)+`"]]`)
	}},
	{"limits.tables_total", func(eve *tenantUser, _ *proc) {
		eve.reconnectUntilRefused(100, `[32,%[1]d,{"x_presence":{"about":"`+filler(900)+`"}},"app.room.SESSION.%[1]d"]`)
		eve.reconnectUntilRefused(100, `[32,%[1]d,{"x_keep":true},"app.`+filler(900)+`.SESSION.%[1]d"]`)
	}},
}

// One user takes all that she can get of each pool in turn. A user of another tenant notices nothing.
func TestProcessOneUserCannotExhaustAPool(t *testing.T) {
	const memoryLimit = 256 // MiB
	path := filepath.Join(t.TempDir(), "node.yaml")
	if err := os.WriteFile(path, []byte(tenantConfig), 0o600); err != nil {
		t.Fatal(err)
	}
	c := newCluster(t, 2, "--config", path, "--workers", "1")
	t.Parallel()
	for _, p := range c.nodes {
		p.within = []string{"env", fmt.Sprintf("GOMEMLIMIT=%dMiB", memoryLimit)}
		p.start()
	}
	c.awaitMesh()
	node, peer := c.nodes[0], c.nodes[1]
	eve := &tenantUser{t: t, node: node, realm: "tenant.acme", name: "eve"}
	bob := &tenantUser{t: t, node: node, realm: "tenant.globex", name: "bob"}
	backend := (&tenantUser{t: t, node: node, realm: "tenant.globex", name: "backend"}).login()
	backend.ask(`[64,%d,{},"app.echo"]`)
	backend.ask(`[64,%d,{},"app.authorize"]`)
	go backend.serveAll()
	bob.checkOrdinaryRequests(0)

	for i, a := range abuses {
		a.run(eve, peer)
		eventually(t, "an alarm names "+a.limit, func() bool { return node.tells("/alarms", a.limit) })
		bob.checkOrdinaryRequests(i + 1)
		peak := max(node.peakMemory(), peer.peakMemory())
		if peak >= memoryLimit {
			t.Errorf("the peak resident memory is %d MiB", peak)
		}
		if t.Failed() {
			t.Fatalf("this happened while %s was abused", a.limit)
		}
		t.Logf("%-32s alarm raised, other tenant served, peak resident memory %3d of %d MiB", a.limit, peak, memoryLimit)
		eve.closeFrom(0)
	}
}

package limits

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

const (
	tenantSecret = "0123456789abcdef0123456789abcdef"
	tenantConfig = `
realms: {"tenant.*": {durable: no}}
bridge: tenant.acme
longpoll: on
resume_grace: 1m
limits: {connections: 8000, testaments: 256, testament_bytes: 1MiB}
history: ["tenant.*,app.chat.,match=prefix,per_topic=50"]
jwt: {secret: ` + tenantSecret + `, issuer: app, audience: kleeblatt, roles: [member], claims: {realms: realm}}
authenticator: {procedure: app.authenticate, methods: [wampcra], roles: [member], timeout: 5s}
roles:
  member:
    compress: context
    rules:
      - {uri: app., match: prefix, allow: [subscribe, publish, call, register]}
      - {uri: wamp., match: prefix, allow: call}
      - {uri: kleeblatt., match: prefix, allow: [subscribe, call]}
      - {uri: kleeblatt.token.revoke, allow: call}
      - {uri: kleeblatt.history.clear, allow: call}
    authorizer: {procedure: app.authorize, timeout: 20s}
`
	tenantMemoryLimit = 256 // MiB
	// scenarioTime bounds every connection of the test.
	scenarioTime = 9 * time.Minute
)

// tenantUser logs in with a fresh token each time.
type tenantUser struct {
	t           *testing.T
	node        *e2e.Node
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
	const features = `{"features":{"call_reroute":true,"call_canceling":true,"progressive_call_invocations":true}}`
	return `[1,"` + u.realm + `",{"roles":{"publisher":{},"subscriber":{},"caller":` + features + `,"callee":` +
		features + `},"authmethods":["ticket"]}]`
}

// tryLogin returns a session, or the text of the refusal.
func (u *tenantUser) tryLogin() (_ *e2e.RawPeer, refusal string) {
	c := e2e.DialRaw(u.t, u.node.Client, e2e.Protocol{Serializer: wamp.JSON}, e2e.SmallBuffer)
	c.Conn.SetDeadline(time.Now().Add(scenarioTime))
	u.conns = append(u.conns, c.Conn)
	c.Send([]byte(u.hello()))
	c.Send(fmt.Appendf(nil, `[5,%q,{}]`, u.token()))
	c.Expect(wamp.Challenge)
	m, err := c.Next()
	if err != nil {
		u.t.Fatal(err)
	}
	if m.Type != wamp.Welcome {
		return nil, string(m.Dict)
	}
	return c, ""
}

func (u *tenantUser) login() *e2e.RawPeer {
	u.t.Helper()
	c, refusal := u.tryLogin()
	if c == nil {
		u.t.Fatalf("%s cannot log in: %s", u.name, refusal)
	}
	return c
}

func (u *tenantUser) dial() net.Conn {
	conn, err := net.Dial("tcp", u.node.Client)
	if err != nil {
		u.t.Fatal(err)
	}
	u.conns = append(u.conns, conn)
	conn.SetDeadline(time.Now().Add(scenarioTime))
	return conn
}

// sendHTTP sends a request whose body lacks its last missing bytes, and does not wait for the
// response.
func (u *tenantUser) sendHTTP(method, path, body string, missing int) net.Conn {
	conn := u.dial()
	separator := "?"
	if strings.Contains(path, "?") {
		separator = "&"
	}
	request := fmt.Sprintf(
		"%s %s%srealm=%s HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer %s\r\nContent-Length: %d\r\n\r\n%s",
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
		u.t.Fatalf("cannot read the response to %s %s: %v", method, path, err)
	}
	if strings.HasPrefix(response.Header.Get("Content-Type"), "text/event-stream") {
		return response.StatusCode, ""
	}
	content, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(content)
}

// openLongPoll logs in by long polling. It returns the transport's path, or the first response that
// is a refusal.
func (u *tenantUser) openLongPoll() (path, refusal string) {
	keep := len(u.conns)
	defer u.closeFrom(keep)
	status, text := u.http("POST", "/longpoll/open", `{"protocols":["wamp.2.json"]}`)
	_, id, _ := strings.Cut(text, `"transport":"`)
	id, _, _ = strings.Cut(id, `"`)
	if status != http.StatusOK {
		return "", fmt.Sprint(status, " ", text)
	}
	for _, step := range [][2]string{{u.hello(), "[4,"}, {fmt.Sprintf(`[5,%q,{}]`, u.token()), "[2,"}} {
		u.http("POST", "/longpoll/"+id+"/send", step[0])
		status, text = u.http("POST", "/longpoll/"+id+"/receive", "")
		if !strings.HasPrefix(text, step[1]) {
			return "", fmt.Sprint(status, " ", text)
		}
	}
	return "/longpoll/" + id, ""
}

// on returns the same user as a client of another node.
func (u *tenantUser) on(node *e2e.Node) *tenantUser {
	return &tenantUser{t: u.t, node: node, realm: u.realm, name: u.name}
}

func (u *tenantUser) closeFrom(first int) {
	for _, conn := range u.conns[first:] {
		conn.Close()
	}
	u.conns = u.conns[:first]
}

// scene is a cluster of two nodes, with an abuser and a user of another tenant on the first.
type scene struct {
	*e2e.Cluster
	node, peer *e2e.Node
	eve, bob   *tenantUser
	rounds     int
	alarm      string // the last limit that an alarm has named during this abuse
}

// durableTenants turns tenantConfig into a configuration with durable realms and a history with the
// option disks.
var durableTenants = strings.NewReplacer(
	`"tenant.*": {durable: no}`, `"tenant.*": {}`,
	`history: [`, `history: ["tenant.*,app.ledger.,match=prefix,per_topic=50,max_age=1h,disks=2", `,
)

func newScene(t *testing.T, isDurable bool) *scene {
	config := tenantConfig
	if isDurable {
		config = durableTenants.Replace(config)
	}
	path := testutil.TempFile(t, "node.yaml", config)
	c := e2e.NewCluster(t, 2, "--config", path, "--workers", "1", "--log-level", "warn") // or each revocation is a line
	s := &scene{Cluster: c, node: c.Nodes[0], peer: c.Nodes[1]}
	s.eve = &tenantUser{t: t, node: s.node, realm: "tenant.acme", name: "eve"}
	s.bob = &tenantUser{t: t, node: s.node, realm: "tenant.globex", name: "bob"}
	return s
}

func (s *scene) start() {
	for _, p := range s.Nodes {
		p.Prefix = []string{"env", fmt.Sprintf("GOMEMLIMIT=%dMiB", tenantMemoryLimit)}
		p.Start()
	}
	s.AwaitMesh()
	startBackend(&tenantUser{t: s.T, node: s.node, realm: s.bob.realm, name: "backend"})
	s.bob.checkOrdinaryRequests(0)
}

// awaitAlarm waits until an alarm names the limit. It remembers that, because on a busy machine an
// abuse can outlast its alarm.
func (s *scene) awaitAlarm(limit string) {
	e2e.Eventually(s.T, "an alarm names "+limit, func() bool {
		return s.alarm == limit || s.node.Shows("/alarms", limit)
	})
	s.alarm = limit
}

// play runs an abuse, and checks the other tenant's requests and the memory of the nodes.
func (s *scene) play(a abuse) {
	t := s.T
	defer func() {
		if t.Failed() {
			t.Logf("this happened while the pool %q was abused", a.pool)
		}
	}()
	began := time.Now()
	s.alarm = ""
	a.run(s)
	evidence := "counted"
	if a.alarm != noAlarm {
		label := cmp.Or(a.alarm, a.pool)
		s.awaitAlarm(label)
		evidence = "alarm: " + label
	}
	if a.use != nil {
		a.use(s.bob)
	}
	s.rounds++
	s.bob.checkOrdinaryRequests(s.rounds)
	peak := 0
	for _, p := range s.Nodes {
		peak = max(peak, p.PeakMemory())
	}
	if peak >= tenantMemoryLimit {
		t.Errorf("the peak resident memory is %d MiB", peak)
	}
	if t.Failed() {
		t.FailNow()
	}
	t.Logf("%-39s %-38s other tenant served, peak %3d of %d MiB, %4.1f s",
		a.pool, evidence, peak, tenantMemoryLimit, time.Since(began).Seconds())
	s.eve.closeFrom(0)
	s.bob.closeFrom(0)
}

// One user exhausts her share of each pool in turn, without affecting a user of another tenant.
func TestProcessOneUserCannotExhaustAPool(t *testing.T) {
	t.Parallel()
	for _, series := range abuses {
		t.Run(series[0].pool, func(t *testing.T) {
			s := newScene(t, series[0].isDurable)
			t.Parallel()
			s.start()
			for _, a := range series {
				s.play(a)
			}
		})
	}
}

func TestEveryPoolOfTheManualIsAbused(t *testing.T) {
	manual, err := os.ReadFile(e2e.Path("docs/reference/limits.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(manual), "\n## Pools\n")
	section, _, _ = strings.Cut(section, "\n#")
	rows := regexp.MustCompile(`(?m)^\| (.+?) \|`).FindAllStringSubmatch(section, -1)
	if len(rows) < 2 {
		t.Fatal("the manual has no table under the heading Pools")
	}
	for _, row := range rows[1:] {
		for pool := range strings.SplitSeq(strings.ReplaceAll(row[1], "`", ""), ", ") {
			if !slices.ContainsFunc(slices.Concat(abuses...), func(a abuse) bool { return a.pool == pool }) {
				t.Errorf("the pool %q has no entry in the table abuses", pool)
			}
		}
	}
}

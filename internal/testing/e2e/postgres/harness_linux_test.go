package postgres

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/node/pgrelay"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/pgserver"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport/client"
)

func TestMain(m *testing.M) { e2e.Main(m, 5) }

const (
	// patience allows for the longest fault on a busy machine. Only a failing test reaches it.
	patience = 2 * time.Minute
	ticket   = "the ticket of all users"

	news, room = "app.news", "app.room.7"

	baseConfig = `
users:
  - {authid: api, role: api, ticket: ` + ticket + `}
  - {authid: ann, role: user, ticket: ` + ticket + `}
  - {authid: bob, role: user, ticket: ` + ticket + `}
  - {authid: cat, role: user, ticket: ` + ticket + `}
roles:
  api: [{uri: app., match: prefix, allow: [register, publish]}, {uri: kleeblatt.token.revoke, allow: call}]
  user:
    rules: [{uri: wamp.subscription., match: prefix, allow: call}]
    authorizer: {procedure: app.authorize}
  backend:
    rules: [{uri: app., match: prefix, allow: publish}, {uri: kleeblatt.user.recheck, allow: call}, {uri: kleeblatt.token.revoke, allow: call}]
    authorizer: {procedure: app.authorize}
`
)

// site is a database and the nodes that relay from it.
type site struct {
	*e2e.Cluster
	t          *testing.T
	db         *pgserver.Server
	conn       pgserver.Conn
	configFile string
	last       int // the number of the last committed event

	// The authorizer returns the error that failing has for a user, and denies each "USER TOPIC" in
	// denied.
	failing, denied sync.Map
}

func need(t *testing.T, program string) {
	if pgserver.Find(program) == "" && os.Getenv("CI") == "" {
		t.Skip(program, " is not installed: run .ci/install")
	}
}

// newSite makes a test parallel, and starts a database with the schema.
func newSite(t *testing.T) *site {
	e2e.NeedProcesses(t)
	t.Parallel()
	return startDatabase(t)
}

func startDatabase(t *testing.T) *site {
	need(t, "initdb")
	s := &site{t: t, configFile: testutil.TempFile(t, "kleeblatt.yaml", "")}
	s.use(s.own(pgserver.New(ports.New(t), "fsync=off", "password_encryption=scram-sha-256")))
	s.sql(pgrelay.Schema)
	return s
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// own closes a server when the test ends.
func (s *site) own(server *pgserver.Server, err error) *pgserver.Server {
	s.t.Helper()
	s.must(err)
	s.t.Cleanup(server.Close)
	return server
}

// use sends the test's statements to a server.
func (s *site) use(db *pgserver.Server) {
	s.db = db
	s.conn = s.connect()
}

func (s *site) connect() pgserver.Conn {
	c, err := s.db.Connect()
	s.must(err)
	s.t.Cleanup(c.Close)
	return c
}

func (s *site) sql(statements string) string {
	s.t.Helper()
	result, err := s.conn.Query(statements)
	s.must(err)
	return result
}

func (s *site) configure(url, more string) {
	testutil.WriteFile(s.t, s.configFile, fmt.Sprintf("postgres: {url: %q}%s%s\n", url, baseConfig, more))
}

// start starts nodes and an authorizer. It returns the node that relays and, if there are several,
// another one, which has the authorizer.
func (s *site) start(nodes int, url, moreConfig string) (holder, other *e2e.Node) {
	return s.startCluster(e2e.NewCluster(s.t, nodes), url, moreConfig)
}

func (s *site) startCluster(c *e2e.Cluster, url, moreConfig string) (holder, other *e2e.Node) {
	s.Cluster = c
	s.configure(url, moreConfig)
	for _, p := range c.Nodes {
		p.Flags = append(p.Flags, "--config", s.configFile,
			"--admin-token-file", testutil.TempFile(s.t, "token", e2e.ArchiveToken))
		p.Start()
	}
	c.AwaitMesh()
	s.awaitSQL("SELECT reach FROM kleeblatt.relay", fmt.Sprint(len(c.Nodes)))
	name := s.sql("SELECT node FROM kleeblatt.relay")
	i := slices.IndexFunc(c.Nodes, func(p *e2e.Node) bool { return p.Name == name })
	holder = c.Nodes[i]
	other = c.Nodes[(i+1)%len(c.Nodes)]
	s.startAuthorizer(other)
	return holder, other
}

func (s *site) login(p *e2e.Node, user string) *client.Client {
	return e2e.DialApplication(s.t, &client.Options{Login: client.Ticket(user, ticket), SilenceTimeout: patience},
		p.WS())
}

func (s *site) startAuthorizer(p *e2e.Node) {
	shared := &client.RegisterOptions{Invoke: client.RoundRobin} // two clusters may merge
	_, err := s.login(p, "api").Register(s.t.Context(), "app.authorize", shared,
		func(_ context.Context, call *client.Invocation) (any, error) {
			var session map[string]any
			var topic string
			err := call.Decode(&session, &topic)
			if uri, fails := s.failing.Load(session["authid"]); fails {
				return nil, client.NewError(uri.(string))
			}
			_, isDenied := s.denied.Load(fmt.Sprint(session["authid"], " ", topic))
			return !isDenied, err
		})
	s.must(err)
}

// events returns a statement that publishes the next numbers.
func (s *site) events(topic string, count int) string {
	s.last += count
	return fmt.Sprintf("SELECT count(kleeblatt.publish('%s', jsonb_build_array(i))) FROM generate_series(%d, %d) i;",
		topic, s.last-count+1, s.last)
}

// publish commits the next numbers in one transaction, and returns them.
func (s *site) publish(topic string, count int) []int {
	s.t.Helper()
	s.sql(s.events(topic, count))
	return numbers(s.last-count+1, s.last)
}

func (s *site) recheck(user string) { s.sql("SELECT kleeblatt.recheck('" + user + "')") }

// holdBack starts a recheck that stays pending until the user is deleted from s.failing.
func (s *site) holdBack(user string) {
	s.failing.Store(user, wamp.ErrUnavailable)
	s.recheck(user)
}

func numbers(first, last int) (all []int) {
	for n := first; n <= last; n++ {
		all = append(all, n)
	}
	return all
}

// await polls until ok returns true, and otherwise fails with its last observation.
func (s *site) await(what string, ok func() (observed any, done bool)) {
	s.t.Helper()
	for tick, end := time.Tick(100*time.Millisecond), time.Now().Add(patience); ; <-tick {
		observed, done := ok()
		if done {
			return
		}
		if time.Now().After(end) {
			s.t.Fatalf("waiting for %s: got %v", what, observed)
		}
	}
}

func (s *site) awaitSQL(query, want string) {
	s.t.Helper()
	s.await(query+" to return "+want, func() (any, bool) {
		got := s.sql(query)
		return got, got == want
	})
}

func (s *site) awaitEmptyQueues() {
	s.t.Helper()
	s.awaitSQL(
		"SELECT EXISTS (TABLE kleeblatt.events), EXISTS (TABLE kleeblatt.held), EXISTS (TABLE kleeblatt.rechecks)",
		"f f f")
}

func containsAll(text string, words []string) bool {
	return !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(text, w) })
}

func (s *site) awaitAlarm(p *e2e.Node, name string, words ...string) {
	s.t.Helper()
	s.await(fmt.Sprint("the alarm ", name, words), func() (any, bool) {
		status, _ := p.Status()
		return status.Alarms, slices.ContainsFunc(status.Alarms, func(a alarm.Alarm) bool {
			return a.Name == name && containsAll(a.Text+a.Remedy, words)
		})
	})
}

// awaitStatus waits for words in the text of kleeblatt status.
func (s *site) awaitStatus(p *e2e.Node, words ...string) {
	s.t.Helper()
	s.await(fmt.Sprint("the status ", words), func() (any, bool) {
		var text strings.Builder
		status, _ := p.Status()
		status.Print(&text)
		return text.String(), containsAll(text.String(), words)
	})
}

// page is a user's session with kept subscriptions.
type page struct {
	*client.Client
	site *site
	user string
	gaps atomic.Int32 // the notices that report a loss

	mu       sync.Mutex
	received []int
	ids      []uint64
}

func (s *site) open(p *e2e.Node, user string, topics ...string) *page {
	g := &page{Client: s.login(p, user), site: s, user: user}
	for _, topic := range topics {
		g.subscribe(topic, 0)
	}
	return g
}

func (p *page) subscribe(topic string, last int) *page {
	ctx, cancel := context.WithTimeout(p.site.t.Context(), patience)
	defer cancel()
	_, err := p.Subscribe(ctx, topic, &client.SubscribeOptions{Keep: true, Last: last, OnGap: p},
		func(e *client.Event) {
			var n int
			if e.Decode(&n) != nil || len(e.Custom) > 0 {
				n = -1
			}
			p.mu.Lock()
			defer p.mu.Unlock()
			p.received = append(p.received, n)
			p.ids = append(p.ids, e.Publication)
		})
	p.site.must(err)
	return p
}

func (p *page) HandleGap(g client.Gap) {
	if !g.Complete {
		p.gaps.Add(1)
	}
}

func (p *page) numbers() []int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.received
}

// expect waits until the page has received exactly these numbers since it was opened, in this
// order.
func (p *page) expect(parts ...[]int) {
	t, want := p.site.t, slices.Concat(parts...)
	t.Helper()
	p.site.await(fmt.Sprint(len(want), " events for ", p.user), func() (any, bool) {
		got := p.numbers()
		for i := range got {
			if i == len(want) || got[i] != want[i] {
				t.Fatalf("after %d correct events, %s got %v, want %v",
					i, p.user, got[i:min(i+8, len(got))], want[i:min(i+8, len(want))])
			}
		}
		return len(got), len(got) == len(want)
	})
}

// expectAll expects every committed event, and then a further one, which any duplicate would
// precede.
func (p *page) expectAll() {
	p.site.t.Helper()
	p.expect(numbers(1, p.site.last))
	p.site.publish(news, 1)
	p.expect(numbers(1, p.site.last))
}

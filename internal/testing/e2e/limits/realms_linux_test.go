package limits

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

const (
	customers = 2000
	// customersPerStep is how many customers act at once, so that their requests share the waits
	// for the other node.
	customersPerStep = 20
	// updatesOfBusyCustomer is the traffic that must not become more expensive beside other realms.
	updatesOfBusyCustomer = 1000
	// pollInterval is long, because each poll counts as work of the nodes.
	pollInterval = time.Second

	customersAdminToken = "0123456789abcdef0123456789abcdef"
	customersConfig     = `
workers: 1 # so that the busy customer leaves no worker of its realm quiet
realms: {"tenant.*": {retain_for: 3s}}
history: ["tenant.*,chat.,match=prefix,per_topic=10,max_age=3s"]
resume_grace: 1s
admin_token: ` + customersAdminToken
)

// customerApp is an application on two nodes. Each customer has a device on the first node, and a
// page on the second. Topics name their customer, so only realmOf decides how many realms there
// are.
type customerApp struct {
	t        *testing.T
	nodes    []*e2e.Node
	realmOf  func(customer int) string
	pages    []*e2e.RawPeer
	countDir string
}

func startCustomerApp(t *testing.T, realmOf func(customer int) string) *customerApp {
	c := e2e.NewCluster(t, 2, "--config", testutil.TempFile(t, "node.yaml", customersConfig))
	a := &customerApp{t: t, nodes: c.Nodes, realmOf: realmOf, countDir: t.TempDir()}
	for _, n := range c.Nodes {
		n.Program = e2e.BuildCounting
		n.Prefix = []string{"env", "GOCOVERDIR=" + a.countDir}
		n.Start()
	}

	c.AwaitMesh()
	return a
}

// customerGroup has one session for each of some consecutive customers.
type customerGroup struct {
	first    int
	sessions []*e2e.RawPeer
}

func (a *customerApp) join(n *e2e.Node, first, count int) customerGroup {
	g := customerGroup{first: first}
	for i := range count {
		g.sessions = append(g.sessions, e2e.JoinRealm(a.t, n, a.realmOf(first+i)))
	}
	return g
}

// must sends a request from each session, with the customer's number in place of every #.
func (g customerGroup) must(format string) {
	for i, s := range g.sessions {
		s.LastID++
		s.Send(fmt.Appendf(nil, strings.ReplaceAll(format, "#", strconv.Itoa(g.first+i)), s.LastID))
	}

	for _, s := range g.sessions {
		if m := s.Response(); m.Type == wamp.Error {
			s.T.Fatalf("the request %s was refused with %s %s", format, m.URI, m.Payload.Raw)
		}
	}
}

func (g customerGroup) allowKeeping() {
	g.must(`[32,%d,{"x_keep":true},"kleeblatt.session.on_position"]`)
	g.must(`[48,%d,{},"kleeblatt.session.resume",[null,[],[]]]`)
}

func (g customerGroup) close() {
	for _, s := range g.sessions {
		s.Conn.Close()
	}
}

// admitCustomers lets each device report and leave, and leaves the pages open. Visitors of the busy
// customer 0 come and go meanwhile, so the kept subscriptions keep changing.
func (a *customerApp) admitCustomers() {
	for first := 1; first <= customers; first += customersPerStep {
		visitor := a.join(a.nodes[0], 0, 1)
		visitor.allowKeeping()
		subscribe := fmt.Sprintf(`[32,%%[1]d,{"x_keep":true},"document.%d.%%[1]d.%s"]`, first, strings.Repeat("x", 900))
		if failed := visitor.sessions[0].RequestMany(100, subscribe); failed != 0 {
			a.t.Fatalf("%d subscriptions of a visitor were refused", failed)
		}

		pages := a.join(a.nodes[1], first, customersPerStep)
		pages.allowKeeping()
		pages.must(`[32,%d,{"x_keep":true},"chat.c#"]`)
		pages.must(`[32,%d,{"get_retained":true},"status.c#"]`)
		pages.must(`[32,%d,{"x_presence":true},"room.c#"]`)
		pages.must(`[32,%d,{},"kleeblatt.user.on_online"]`)
		a.pages = append(a.pages, pages.sessions...)

		devices := a.join(a.nodes[0], first, customersPerStep)
		devices.must(`[48,%d,{},"wamp.session.add_testament",["status.c#",["offline"],{}],` +
			`{"publish_options":{"retain":true}}]`)
		devices.must(`[16,%d,{"acknowledge":true,"retain":true},"status.c#",["online"]]`)
		devices.must(`[16,%d,{"acknowledge":true},"chat.c#",["hello"]]`)

		devices.close()
		visitor.close()
	}
}

// awaitEndOfVisitors waits until only the pages have kept subscriptions. What the visitors still
// take in memory after that is held by a quiet realm.
func (a *customerApp) awaitEndOfVisitors() {
	for _, n := range a.nodes {
		testutil.Eventually(a.t, e2e.Patience, pollInterval, "the visitors' subscriptions expire", func() bool {
			return n.Metric("kleeblatt_kept_topics", "") <= customers
		})
	}
}

// playBusyCustomer changes values, histories and subscriptions in one realm.
func (a *customerApp) playBusyCustomer() {
	device := a.join(a.nodes[0], 0, 1)
	page := a.join(a.nodes[1], 0, 1)
	page.allowKeeping()

	for i := range updatesOfBusyCustomer {
		page.must(fmt.Sprintf(`[32,%%d,{"get_retained":true,"x_keep":true},"price.p%d"]`, i))
		device.must(fmt.Sprintf(`[16,%%d,{"acknowledge":true,"retain":true},"price.p%d",[1]]`, i))
		device.must(`[16,%d,{"acknowledge":true},"chat.c#",["hello"]]`)
	}

	device.close()
	page.close()
}

func (a *customerApp) closePages() { customerGroup{sessions: a.pages}.close() }

// hasExpired reports whether the retained events and their tombstones are gone.
func (a *customerApp) hasExpired() bool {
	return !slices.ContainsFunc(a.nodes, func(n *e2e.Node) bool {
		return n.Metric("kleeblatt_retained_events", "")+n.Metric("kleeblatt_retained_tombstones", "") > 0
	})
}

// memStats returns the sum of a field of runtime.MemStats over both nodes, after a collection.
func (a *customerApp) memStats(field string) (sum int) {
	for _, n := range a.nodes {
		r, err := http.NewRequest("GET", "http://"+n.Admin+"/debug/pprof/heap?gc=1&debug=1", nil)
		if err != nil {
			a.t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+customersAdminToken)

		response, err := http.DefaultClient.Do(r)
		if err != nil {
			a.t.Fatal(err)
		}
		profile, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil {
			a.t.Fatal(err)
		}

		var value int
		_, rest, _ := strings.Cut(string(profile), "\n# "+field+" = ")
		if _, err := fmt.Sscan(rest, &value); err != nil {
			a.t.Fatalf("cannot read %s from the heap profile of %s (%s): %v", field, n.Name, response.Status, err)
		}
		sum += value
	}
	return sum
}

// stopAndCount stops the nodes, and returns how often each block of statements has run.
func (a *customerApp) stopAndCount() map[string]int {
	for _, n := range a.nodes {
		n.Stop()
	}

	file := filepath.Join(a.t.TempDir(), "counts")
	if out, err := exec.Command("go", "tool", "covdata", "textfmt", "-i", a.countDir,
		"-o", file).CombinedOutput(); err != nil {
		a.t.Fatalf("go tool covdata: %v\n%s", err, out)
	}

	counts := map[string]int{}
	for line := range strings.Lines(e2e.ReadFile(a.t, file)) {
		var block string
		var statements, count int
		if _, err := fmt.Sscan(line, &block, &statements, &count); err == nil { // the first line names the mode
			counts[block] = count
		}
	}
	if len(counts) == 0 {
		a.t.Fatal("the nodes have counted no statements")
	}
	return counts
}

// The same sessions do the same in one realm, and in a realm per customer. Each limit is per realm
// and node.
func TestRealmsCostLittle(t *testing.T) {
	const (
		maxHeapOfOpenRealm = 8 << 10
		// This includes expired histories and replay buffers, which stay for up to a minute.
		maxHeapOfEndedRealm = 3 << 10
		maxAllocatedBytes   = 32 << 10
		// A check of all realms in every second fits into this, and one for each request does not.
		maxRunsOfStatement = 250
	)

	one := startCustomerApp(t, func(int) string { return "tenant.all" })
	many := startCustomerApp(t, func(customer int) string { return fmt.Sprintf("tenant.c%d", customer) })
	perRealm := func(field string) int {
		return (many.memStats(field) - one.memStats(field)) / (customers * len(many.nodes))
	}
	awaitHeap := func(when string, limit int) {
		t.Helper()
		heap := -1
		defer func() { t.Logf("%s, a realm takes %d bytes, and may take %d", when, heap, limit) }()

		testutil.Eventually(t, 3*e2e.Patience, pollInterval, "the heaps are similar "+when, func() bool {
			if !one.hasExpired() || !many.hasExpired() {
				return false
			}
			heap = perRealm("HeapAlloc")
			return heap <= limit
		})
	}

	one.admitCustomers()
	many.admitCustomers()
	for _, a := range []*customerApp{one, many} {
		a.awaitEndOfVisitors()
		a.playBusyCustomer()
	}
	allocated := perRealm("TotalAlloc")
	t.Logf("a realm has allocated %d bytes", allocated)
	if allocated > maxAllocatedBytes {
		t.Errorf("a realm has allocated %d bytes, want at most %d", allocated, maxAllocatedBytes)
	}
	awaitHeap("while the pages are open", maxHeapOfOpenRealm)

	one.closePages()
	many.closePages()
	awaitHeap("after the pages have left", maxHeapOfEndedRealm)

	runsInOne, runsInMany := one.stopAndCount(), many.stopAndCount()
	for _, block := range slices.Sorted(maps.Keys(runsInMany)) {
		// The statistics fill their tables of procedures only with many realms, but those have a
		// fixed size. These two files sum up the histograms of such a table.
		if strings.Contains(block, "traffic/latency.go") || strings.Contains(block, "traffic/procedures.go") {
			continue
		}

		// The factor covers polls and batches, whose number differs from run to run.
		if limit := 2*runsInOne[block] + maxRunsOfStatement*customers*len(many.nodes); runsInMany[block] > limit {
			t.Errorf("%s has run %d times with %d realms, and %d times with one",
				block, runsInMany[block], customers, runsInOne[block])
		}
	}
}

package worker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/golden"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// TestScenarios runs every scenario in testdata/*.txt on one worker, on two workers of one node, on
// two nodes, and on two nodes of two workers with shuffled queues. Clients must see the same
// messages in all of them.
//
//	== ROW ROW: title      starts a scenario in a new cluster, and names the subtest; the optional
//	                       rows, such as TST-01, are those of conformance.md
//	only 2x1               runs it only on two nodes of one worker
//	join A [SERIALIZER] [max=BYTES] [realm=R] [plain] [+FEATURE]
//	                       connects and sends HELLO with all roles and the usual features;
//	                       plain omits the features, and +FEATURE adds one to each role
//	open A [SERIALIZER] [max=BYTES]
//	                       connects without HELLO
//	A > MESSAGE            sends JSON; $B is B's session id, @B its authid, #1 the first other id seen
//	A raw BYTES            sends a quoted Go string
//	+ A > MESSAGE          sends together with the next line, without settling in between
//	A drops                closes the connection
//	A pressure N / urgent  reports a send queue level; urgent means that a reply did not fit
//	tick 100ms             advances time
//	drain                  shuts all nodes down
//	lose / heal            partitions or reconnects the nodes
//	full / flowing         marks all links as full or as flowing again
//	records                prints the number of pending calls and invocations
//
// The output is indented: "A < MESSAGE", "A closed", "A reset", "A paused" or "A resumed".
func TestScenarios(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no scenarios found:", err)
	}
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		scenes := strings.Split(string(content), "\n== ")
		rewritten := append([]string(nil), scenes...)
		for i, scene := range scenes[1:] {
			title, _, _ := strings.Cut(scene, "\n")
			for _, p := range stages(scene) {
				t.Run(title+"/"+p.name, func(t *testing.T) {
					got := play(t, scene, p)
					if got == scene {
						return
					}
					if *golden.Rewrite && p.first {
						rewritten[i+1] = got
						return
					}
					if !*golden.Rewrite {
						above := strings.Join(scenes[:i+1], "\n== ") + "\n== " // makes the line number that of the file
						t.Errorf("%s differs from the output (-rewrite to accept): %s\n\n%s",
							file, golden.FirstDifference(above+scene, above+got), got)
					} else if got != rewritten[i+1] {
						t.Errorf("%s: this cluster shape has different output than the first:\n%s", file, got)
					}
				})
			}
		}
		if all := strings.Join(rewritten, "\n== "); *golden.Rewrite && all != string(content) {
			if err := os.WriteFile(file, []byte(all), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
}

type stage struct {
	name           string
	nodes, workers int
	seed           uint64
	first          bool
}

func stages(scene string) []stage {
	all := []stage{
		{"1x1", 1, 1, 0, true}, {"1x2", 1, 2, 0, false}, {"2x1", 2, 1, 0, false}, {"2x2 shuffled", 2, 2, 7, false},
		{"3x2 shuffled", 3, 2, 8, false},
	}
	_, only, ok := strings.Cut(scene, "\nonly ")
	if !ok {
		return testutil.Workload(all, []stage{all[0], all[3]})
	}
	only, _, _ = strings.Cut(only, "\n")
	var some []stage
	for _, p := range all {
		if strings.Contains(" "+only+" ", " "+strings.Fields(p.name)[0]+" ") {
			p.first = len(some) == 0
			some = append(some, p)
		}
	}
	return some
}

type player struct {
	*routertest.Cluster
	t        testing.TB
	p        stage
	clients  map[string]*routertest.Client
	names    []string
	ids      map[string]string // actual id → name in the output
	actual   map[string]string // the reverse
	literal  map[string]bool   // numbers that appear literally in the scenario
	namedIDs int
}

var (
	numberRE   = regexp.MustCompile(`\d{7,}`)
	nameRE     = regexp.MustCompile(`[$@#][A-Z0-9][a-z0-9]*`)
	featuresRE = regexp.MustCompile(`"features":\{"[^}]*\}`)
	limitsRE   = regexp.MustCompile(`,"x_limits":\{[^}]*\}`)
	nonceRE    = regexp.MustCompile(`\\"nonce\\":\\"[^"]*"`)
	welcomeRE  = regexp.MustCompile(`^\[2,(\d+),.*"authid":"([^"]+)"`)
)

func play(t testing.TB, scene string, p stage) string {
	limits := session.Limits{Calls: 20, Subscriptions: 20, Registrations: 20, SlowConsumer: session.Disconnect}
	if strings.Contains(scene, "\npolicy drop") {
		limits.SlowConsumer = session.DropEvents
	}
	x := &player{
		Cluster: routertest.New(t, p.nodes, p.workers, p.seed, limits), t: t, p: p,
		clients: map[string]*routertest.Client{},
		ids:     map[string]string{}, actual: map[string]string{}, literal: map[string]bool{},
	}
	var b strings.Builder
	for line := range strings.Lines(scene) {
		if strings.HasPrefix(line, "  ") {
			continue
		}
		b.WriteString(line)
		command := strings.TrimSuffix(line, "\n")
		if b.Len() == len(line) || command == "" || command[0] == '#' {
			continue // the title, or nothing to do
		}
		at, more := strings.CutPrefix(command, "+ ")
		extra := x.act(at)
		if more {
			continue
		}
		x.Settle()
		b.WriteString(extra)
		for _, name := range x.names {
			conn := x.clients[name]
			for _, line := range conn.Received {
				b.WriteString("  " + name + " " + x.normalize(line) + "\n")
			}
			conn.Received = nil
		}
	}
	x.DisconnectAll()
	x.ExpectNoStateLeft()
	return b.String()
}

func (p *player) act(line string) (answer string) {
	words := strings.Fields(line)
	if len(words) > 1 && (words[0] == "join" || words[0] == "open") {
		p.connect(words)
		return ""
	}
	switch words[0] {
	case "only", "policy":
		return ""
	case "tick":
		d, err := time.ParseDuration(words[1])
		if err != nil {
			p.t.Fatal(err)
		}
		p.Now += int64(d)
		p.FeedAllWorkers(worker.Input{Kind: worker.InTick})
		p.FlushPresenceUpdates()
		return ""
	case "drain":
		p.FeedAllWorkers(worker.Input{Kind: worker.InDrain})
		return ""
	case "lose":
		p.FeedPeerState(worker.InNodeLost)
		return ""
	case "heal":
		p.FeedPeerState(worker.InNodeUp)
		return ""
	case "full", "flowing":
		for _, n := range p.Nodes {
			for _, o := range p.Nodes {
				if o != n {
					for w := range n.Workers {
						n.Feed(w, worker.Input{
							Kind: worker.InLinkPressure,
							Node: routertest.SlotOf(n.Index, o.Index),
							On:   words[0] == "full",
						})
					}
				}
			}
		}
		return ""
	case "records":
		p.Settle()
		return fmt.Sprintf("  %d\n", p.PendingOperationCount())
	}
	conn := p.clients[words[0]]
	if conn == nil || len(words) < 2 {
		p.t.Fatalf("unknown command: %s", line)
	}
	switch words[1] {
	case ">":
		_, msg, _ := strings.Cut(line, "> ")
		for _, n := range numberRE.FindAllString(msg, -1) {
			p.literal[n] = true
		}
		conn.Send(nameRE.ReplaceAllStringFunc(msg, func(name string) string {
			if v, ok := p.actual[name]; ok {
				return v
			}
			return name
		}))
	case "raw":
		_, text, _ := strings.Cut(line, "raw ")
		b, err := strconv.Unquote(text)
		if err != nil {
			p.t.Fatal(err)
		}
		conn.SendRaw([]byte(b))
	case "drops":
		p.Disconnect(conn)
	case "pressure":
		level, err := strconv.Atoi(words[2])
		if err != nil {
			p.t.Fatal(err)
		}
		conn.Node.Feed(conn.WorkerIndex,
			worker.Input{Kind: worker.InOutboxPressure, Conn: conn.ID, Level: uint8(level), On: len(words) > 3})
	default:
		p.t.Fatalf("unknown command: %s", line)
	}
	return ""
}

// connect assigns clients to nodes and workers in rotation.
func (p *player) connect(words []string) {
	name := words[1]
	s := wamp.JSON
	limit := 0
	realm := "r"
	details := routertest.CancelAndProgressFeatures
	for _, w := range words[2:] {
		if v, ok := strings.CutPrefix(w, "max="); ok {
			limit, _ = strconv.Atoi(v)
		} else if v, ok := strings.CutPrefix(w, "realm="); ok {
			realm = v
		} else if w == "plain" {
			details = routertest.NoFeatures
		} else if v, ok := strings.CutPrefix(w, "+"); ok {
			details = strings.ReplaceAll(strings.ReplaceAll(details, `:{}`, `:{"features":{}}`),
				`"features":{`, `"features":{"`+v+`":true,`)
			details = strings.ReplaceAll(details, `,}`, `}`)
		} else if v, ok := wamp.ParseSerializer(w); ok {
			s = v
		} else {
			p.t.Fatalf("unknown option: %s", w)
		}
	}
	i := len(p.names)
	conn := p.Connect(name, i%p.p.nodes, i/p.p.nodes%p.p.workers, s, limit)
	if p.clients[name] == nil {
		p.names = append(p.names, name)
	}
	p.clients[name] = conn
	if words[0] == "open" {
		return
	}
	conn.Send(fmt.Sprintf(`[1,%q,%s]`, realm, details))
	p.Settle()
	if len(conn.Received) != 1 || !p.welcomed(name, conn.Received[0]) {
		p.t.Fatalf("%s got no WELCOME: %q", name, conn.Received)
	}
	conn.Received = nil
}

func (p *player) welcomed(name, line string) bool {
	m := welcomeRE.FindStringSubmatch(line)
	if m == nil {
		return false
	}
	p.name(m[1], "$"+name)
	p.name(m[2], "@"+name)
	return true
}

func (p *player) name(id, as string) {
	p.ids[id] = as
	p.actual[as] = id
}

// normalize formats a line for the scenario's output, with names in place of ids.
func (p *player) normalize(line string) string {
	if !strings.HasPrefix(line, "[") {
		return line
	}
	for _, name := range p.names {
		if p.clients[name].Received != nil && strings.HasPrefix(line, "[2,") && p.actual["$"+name] == "" {
			p.welcomed(name, line)
		}
	}
	// Omit WELCOME's roles, which TestAnnouncedFeaturesHaveScenariosP26 checks.
	if before, _, is := strings.Cut(line, `,"roles":{"broker":`); is {
		line = before + `,"roles":{…}}]`
	}
	for id, as := range p.ids {
		if as[0] == '@' {
			line = strings.ReplaceAll(line, id, as)
		}
	}
	line = nonceRE.ReplaceAllString(line, `\"nonce\":…`)
	// Omit the features, which change often. TestAnnouncedFeaturesHaveScenariosP26 checks them.
	if strings.HasPrefix(line, "[2,") {
		line = featuresRE.ReplaceAllString(line, `"features":{…}`)
		line = limitsRE.ReplaceAllString(line, "") // the client suite checks them
	}
	return "< " + numberRE.ReplaceAllStringFunc(line, func(id string) string {
		if p.literal[id] {
			return id
		}
		if p.ids[id] == "" {
			p.namedIDs++
			p.name(id, fmt.Sprint("#", p.namedIDs))
		}
		return p.ids[id]
	})
}

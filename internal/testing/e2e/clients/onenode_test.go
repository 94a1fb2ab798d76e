//go:build linux

package clients

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/transport/client"
)

const oneNodeConfig = `identity_file: %s
bridge: realm1
anonymous: user
unlisted_roles: allow
users: [{authid: backend, role: backend, scram: a-long-password}]
realms: {realm1: {retain_for: 30d}}
history: ["realm1,app.room.,match=prefix,per_topic=200"]
`

// Each page prints these series, as lines that end with consecutive numbers. A publisher continues
// only after an acknowledgement, and a series ends at its first failure.
var oneNodeSeries = []string{"room go", "room js", "room python", "feed http", "result", "item"}

// oneNodeSite is a node behind the nginx of init, with a service and a page in each language.
type oneNodeSite struct {
	t         *testing.T
	node      *e2e.Node
	pages     map[string]*testutil.Log
	processes []e2e.Process // of the pages
	version   atomic.Int64  // the state that the pages sync; it changes without an event
}

func TestClientsRestartOfOnlyNode(t *testing.T) {
	t.Parallel()
	s := startOneNodeSite(t)
	s.awaitProgress(oneNodeSeries...)

	s.node.Stop()
	s.startBeforePages("drained")
	s.awaitProgress(oneNodeSeries...)
	s.expectConsecutive(oneNodeSeries...)

	// A crash has to rely on a list that was saved while the node was running.
	late := e2e.DialApplication(t, nil, s.node.WS())
	_, err := late.Subscribe(t.Context(), "app.late", &client.SubscribeOptions{Keep: true}, func(*client.Event) {})
	s.check("subscribe", err)
	e2e.Eventually(t, "the node saves its new topic", func() bool {
		return strings.Contains(e2e.ReadFile(t, s.node.Data+"/kept"), "app.late")
	})

	s.node.Kill()
	s.startBeforePages("killed")
	s.awaitProgress("room go", "room js", "room python", "result", "item")
	s.expectConsecutive("result", "item")
}

func startOneNodeSite(t *testing.T) *oneNodeSite {
	nodeJS, python := os.Getenv("KLEEBLATT_NODE"), os.Getenv("KLEEBLATT_PYTHON")
	if nodeJS == "" || python == "" {
		t.Skip("set KLEEBLATT_NODE and KLEEBLATT_PYTHON")
	}

	config := fmt.Sprintf(oneNodeConfig, testutil.TempFile(t, "identity", strings.Repeat("0123456789abcdef", 2)))
	c := e2e.StartCluster(t, 1, "--workers", "3", "--config", testutil.TempFile(t, "node.yaml", config))
	s := &oneNodeSite{t: t, node: c.Nodes[0]}

	dir := t.TempDir()
	host, port, _ := net.SplitHostPort(s.node.Client)
	e2e.Output(t, "init", dir+"/site", "--nodes", host, "--port", port)
	proxy := e2e.StartNginx(t, e2e.ReadFile(t, dir+"/site/nginx.conf"))
	url := "ws://" + proxy + "/ws"

	s.check("copy the scripts", os.CopyFS(dir, os.DirFS("testdata/onenode")))
	e2e.Shell(t, dir, `mkdir node_modules && ln -s "$CLIENT" node_modules/kleeblatt`,
		"CLIENT="+e2e.Path("transport/js"))
	start := func(program string, args ...string) e2e.Process {
		cmd := exec.Command(program, args...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "PYTHONPATH="+pythonSource+"/src", "PYTHONUNBUFFERED=1")
		return e2e.StartProcess(t, args[0], cmd, os.Kill)
	}

	s.startService(url)
	start(nodeJS, "backend.mjs", "http://"+proxy, "a-long-password")
	s.processes = []e2e.Process{start(nodeJS, "page.mjs", url), start(python, "page.py", url)}
	s.pages = map[string]*testutil.Log{
		"JavaScript": s.processes[0].Log,
		"Python":     s.processes[1].Log,
		"Go":         s.startGoPage(url),
	}
	return s
}

func (s *oneNodeSite) check(action string, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("the step %q failed: %v", action, err)
	}
}

// countUntilError calls step with 0, 1, 2 and so on, at most 50 times a second.
func countUntilError(step func(n int) error) (err error) {
	ticks := time.Tick(20 * time.Millisecond)
	for n := 0; err == nil; n++ {
		<-ticks
		err = step(n)
	}
	return err
}

func (s *oneNodeSite) startService(url string) {
	c := e2e.DialApplication(s.t, nil, url)
	register := func(procedure string, o *client.RegisterOptions, handler client.Handler) {
		_, err := c.Register(s.t.Context(), procedure, o, handler)
		s.check("register "+procedure, err)
	}

	ticks := time.Tick(20 * time.Millisecond) // some calls are always in flight
	register("app.echo", nil, func(_ context.Context, call *client.Invocation) (any, error) {
		<-ticks
		var n int
		err := call.Decode(&n)
		return n, err
	})
	register("app.version", nil, func(context.Context, *client.Invocation) (any, error) {
		return s.version.Load(), nil
	})

	resumable := &client.RegisterOptions{Resumable: &client.ResumableOptions{}}
	register("app.count", resumable, func(_ context.Context, call *client.Invocation) (any, error) {
		return nil, countUntilError(func(n int) error { return call.Progress(n) })
	})
}

func (s *oneNodeSite) startGoPage(url string) *testutil.Log {
	ctx := s.t.Context()
	c := e2e.DialApplication(s.t, nil, url)
	out := new(testutil.Log)
	show := func(series string, v client.Values) {
		fmt.Fprintln(out, series, strings.NewReplacer("[", "", "]", "", `"`, "", ",", " ").Replace(v.String()))
	}

	onGap := client.GapFunc(func(gap client.Gap) { fmt.Fprintln(out, "gap", gap.Reason) })
	_, err := c.Subscribe(ctx, "app.room.red", &client.SubscribeOptions{Last: 50, Keep: true, OnGap: onGap},
		func(e *client.Event) { show("room", e.Values) })
	s.check("subscribe to the room", err)
	_, err = c.Subscribe(ctx, "app.feed.", &client.SubscribeOptions{Match: client.Prefix, Keep: true},
		func(e *client.Event) { show("feed", e.Values) })
	s.check("subscribe to the prefix", err)

	_, err = client.Sync(ctx, c, "app.board", client.SyncOptions[int64]{
		Load: func(context.Context) (client.Snapshot[int64], error) {
			return client.Snapshot[int64]{State: s.version.Load()}, nil
		},
		Refresh:  2 * time.Second, // or the loads after an outage would be spread over 30 s
		OnChange: func(v client.SyncView[int64]) { fmt.Fprintln(out, "version", v.State) },
	})
	s.check("sync", err)

	run, err := c.Stream(ctx, "app.count", nil)
	s.check("open the stream", err)
	go func() {
		for item := range run.Items() {
			show("item", item)
		}
	}()

	publisher := e2e.DialApplication(s.t, nil, url)
	go countUntilError(func(n int) error {
		return publisher.Publish(ctx, "app.room.red", &client.PublishOptions{Once: true}, "go", n)
	})
	go countUntilError(func(n int) error {
		result, err := c.Call(ctx, "app.echo", &client.CallOptions{Idempotent: true}, n)
		show("result", result)
		return err
	})
	return out
}

// startBeforePages starts the node, and publishes while the pages' processes are stopped. All pages
// must get those events and a notice, and load the state that has changed during the outage.
func (s *oneNodeSite) startBeforePages(label string) {
	signalPages := func(signal syscall.Signal) {
		for _, p := range s.processes {
			s.check("signal a page", p.Cmd.Process.Signal(signal))
		}
	}
	version := s.version.Add(1)
	signalPages(syscall.SIGSTOP)
	s.node.Start()
	e2e.Eventually(s.t, "the node accepts clients", s.node.AcceptsClients)

	c := e2e.DialApplication(s.t, nil, s.node.WS())
	for _, topic := range []string{"app.room.red", "app.feed.new"} {
		s.check("publish", c.Publish(s.t.Context(), topic, &client.PublishOptions{Once: true}, label, 0))
	}
	signalPages(syscall.SIGCONT)

	for name, out := range s.pages {
		for _, line := range []string{
			"room " + label, "feed " + label, "gap unreachable", fmt.Sprint("version ", version),
		} {
			e2e.Eventually(s.t, name+" prints "+line, func() bool { return strings.Contains(out.String(), line) })
		}
	}
	s.expectConsecutive("room "+label, "feed "+label)
}

func numbersOfSeries(out *testutil.Log, series string) (numbers []int) {
	for line := range strings.Lines(out.String()) {
		rest, isInSeries := strings.CutPrefix(line, series)
		if !isInSeries || !strings.HasSuffix(line, "\n") {
			continue
		}
		if n, err := strconv.Atoi(strings.TrimSpace(rest)); err == nil {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

func (s *oneNodeSite) awaitProgress(series ...string) {
	for name, out := range s.pages {
		before := map[string]int{}
		for _, x := range series {
			before[x] = len(numbersOfSeries(out, x))
		}
		for _, x := range series {
			e2e.Eventually(s.t, name+" continues with "+x, func() bool {
				return len(numbersOfSeries(out, x)) > before[x]+3
			})
		}
	}
}

func (s *oneNodeSite) expectConsecutive(series ...string) {
	for name, out := range s.pages {
		for _, x := range series {
			numbers := numbersOfSeries(out, x)
			for i := 1; i < len(numbers); i++ {
				if numbers[i] != numbers[i-1]+1 {
					s.t.Errorf("%s got %s %d after %d", name, x, numbers[i], numbers[i-1])
				}
			}
		}
	}
}

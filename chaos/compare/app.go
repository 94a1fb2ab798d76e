package compare

import (
	"cmp"
	"context"
	"crypto/rand"
	"debug/buildinfo"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"kleeblatt/chaos/compare/internal/app"
	"kleeblatt/chaos/scenario"
	"kleeblatt/chaos/systems"
	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/testing/testbed"
)

// The part app runs an application's workload against kleeblatt and Centrifugo.
const (
	appName        = "app"
	appPings       = "pings of idle pages"
	appHiddenPings = "pings of hidden pages"
	appPages       = 2000
	// With fewer idle pages, a server's fixed background work would distort the cost of one.
	appIdlePages  = 10_000
	appIdleRounds = 3
	// appArrivalTime is Centrifugo's ping interval, so that its pings have an even rate afterwards.
	// kleeblatt's pages ping about as often.
	appArrivalTime = 25 * time.Second
	// appSettleTime lets the last page ask for heartbeats.
	appSettleTime = 11 * time.Second
	// appIdleTime is the longest period of either server, that of Go's forced garbage collection.
	appIdleTime = 2 * time.Minute
	// appTail is the time after a step whose CPU use still counts, because servers defer some work.
	appTail = 100 * time.Millisecond
	// appCloseTail replaces appTail when pages close, because Centrifugo unsubscribes from its
	// broker a second later.
	appCloseTail = 2 * time.Second
	// appRivalNodes is the size of the clusters that are compared.
	appRivalNodes = 3
)

// appSizes are the numbers of kleeblatt nodes. Above appRivalNodes, only the memory is measured, in
// one round.
var appSizes = []int{1, appRivalNodes, 6}

// appOperations are the measured steps, each with the step that prepares it.
var appOperations = [...]struct {
	what          string
	prepare, step app.Step
}{
	{"page load", "", app.LoadPages},
	{"HTTP publication", app.CheckPages, app.PostEvents},
	{"HTTP publication, 1,000 per request", "", app.PostArrays},
	{"room join", app.FillHistories, app.JoinRooms},
	{"room message", "", app.SendMessages},
}

// The values of a load begin with each operation's rate per CPU second of the busiest node. These
// follow, in bytes per page of the whole cluster.
const (
	appResident = len(appOperations) + iota // the growth of resident memory, as the mean of the nodes
	appCharged                              // the use of limits.tables_total; 0 for Centrifugo
	// appTotals begins each operation's rate per CPU second of all processes, which older results
	// lack.
	appTotals
	appClosing    = appTotals + len(appOperations) // the same for closing a page
	appCrowd      = appClosing + 1                 // the same for a message in a large room
	appValueCount = appCrowd + 1
)

// The values of idle pages, per page and minute. Older results lack the packets.
const (
	idleBytes = iota
	idleMicroseconds
	idlePackets
)

// appLoad names the results of one cluster size.
func appLoad(nodes int) string { return fmt.Sprintf("app on %d", nodes) }

// appOnTwoCPUs names the results of one node that has two CPUs. It shares them with the generator
// unless the machine has more.
const appOnTwoCPUs = "app on 1, two CPUs"

// appServer is a server of the part. Its broker, cluster and generator are set while it runs.
type appServer struct {
	system     *systems.System
	redis      *systems.System // nil: the server needs no broker
	broker     *systems.Cluster
	nodes      int
	hasTwoCPUs bool
	config     app.Config
	cluster    *systems.Cluster
	generator  *stepGenerator[app.Report]
}

// appServers returns the installed servers that run with a number of nodes.
func (r *run) appServers(nodes int) ([]*appServer, error) {
	cfg := app.Config{Secret: rand.Text() + rand.Text(), Pages: r.scaled(appPages)}
	system := "single"
	if nodes > 1 {
		system = "kleeblatt"
	}
	ours, err := systems.Load(system)
	if err != nil {
		return nil, err
	}
	ours.Name = oneNode.name
	ours.Command = append(ours.Command, "--same-host", "tcp", "--config", "{dir}/app.yaml")
	servers := []*appServer{{system: ours, nodes: nodes, config: cfg}}

	cfg.Centrifugo = true
	rival := &systems.System{
		Program: "centrifugo",
		Command: []string{"{program}", "--config", "{dir}/app.yaml"},
		URL:     "ws://{host}:{port}/connection/websocket", Ready: "http://{host}:{port}/health",
	}
	if rival.Find() != nil {
		return servers, nil
	}
	rival.Name = "Centrifugo " + moduleVersion(rival.Path())
	redis := &systems.System{
		Name: "Redis", Program: "redis-server", URL: "{host}:{port}",
		Command: []string{"{program}", "--bind", "{host}", "--port", "{port}", "--dir", "{dir}", "--save", ""},
	}
	switch {
	case nodes == 1:
		servers = append(servers, &appServer{system: rival, nodes: nodes, config: cfg})
	case nodes == appRivalNodes && redis.Find() == nil:
		servers = append(servers, &appServer{system: rival, redis: redis, nodes: nodes, config: cfg})
	}
	return servers, nil
}

// moduleVersion returns the version of a Go program. After "go install", Centrifugo itself reports
// 0.0.0.
func moduleVersion(path string) string {
	info, err := buildinfo.ReadFile(path)
	if err != nil {
		return "(unknown version)"
	}
	return strings.TrimPrefix(info.Main.Version, "v")
}

// measureApp runs the rounds of the workload, and then those of the idle pages.
func (r *run) measureApp(ctx context.Context) error {
	return r.runExperiments(ctx, []experiment{
		{figures: []figure{{what: appName}}, measure: (*trial).compareApp},
		{figures: []figure{{what: appPings}}, measure: (*trial).comparePings, rounds: appIdleRounds},
	})
}

// compareApp runs the servers in turn, and records their values.
func (t *trial) compareApp(ctx context.Context) ([]float64, error) {
	for _, nodes := range appSizes {
		if nodes > appRivalNodes && t.round > 1 {
			break
		}
		if err := t.compareAppLoad(ctx, appLoad(nodes), nodes); err != nil {
			return nil, err
		}
	}
	return nil, t.compareAppLoad(ctx, appOnTwoCPUs, 1)
}

func (t *trial) compareAppLoad(ctx context.Context, what string, nodes int) error {
	servers, err := t.appServers(nodes)
	if err != nil {
		return err
	}

	for _, s := range servers {
		s.hasTwoCPUs = what == appOnTwoCPUs
		values, err := s.measureOperations(ctx, t.run)
		if err != nil {
			return fmt.Errorf("%s, %s: %w", s.system.Name, what, err)
		}

		t.record(Result{Round: t.round, What: what, Program: s.system.Name, Values: &values})
		fmt.Fprintf(t.Progress, "  %s, %s: %.0f\n", s.system.Name, what, values)
	}
	return nil
}

// comparePings runs the servers at the same time, because they are nearly idle, and records their
// values.
func (t *trial) comparePings(ctx context.Context) ([]float64, error) {
	servers, err := t.appServers(1)
	if err != nil {
		return nil, err
	}
	hidden, err := t.appServers(1)
	if err != nil {
		return nil, err
	}
	hidden[0].config.Hidden = true
	servers = append(servers, hidden[0]) // Centrifugo treats all pages alike

	for _, s := range servers { // concurrent starts could choose the same ports
		s.config.Pages = t.scaled(appIdlePages)
		s.config.ArrivalTime = appArrivalTime
		s.config.SettleTime = appSettleTime
		s.config.IdleTime = appIdleTime
		defer s.stop()
		if err := s.start(ctx, t.run); err != nil {
			return nil, err
		}
	}
	values := make([][]float64, len(servers))
	err = task.Each(len(servers), func(i int) (err error) {
		values[i], err = servers[i].measurePings(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	for i, s := range servers {
		what := appPings
		if s.config.Hidden {
			what = appHiddenPings
		}
		t.record(Result{Round: t.round, What: what, Program: s.system.Name, Values: &values[i]})
	}
	return nil, nil
}

// start starts the server and its generator. The caller stops them, also after an error.
func (s *appServer) start(ctx context.Context, r *run) (err error) {
	await := scenario.Settled
	if s.redis != nil {
		s.broker, err = r.startIn(ctx, firstCPUs(1, 1), s.redis, 1, awaitListener)
		if err != nil {
			return err
		}
		s.config.Redis = s.broker.URLs[0]
	} else if s.nodes > 1 {
		await = testbed.AwaitMesh
	}

	cpus := firstCPUs(1, 1)
	if s.hasTwoCPUs {
		cpus = firstCPUs(2, 2)
	}

	s.system.Files = map[string]string{"app.yaml": s.config.ServerSettings()}
	s.cluster, err = r.startIn(ctx, cpus, s.system, s.nodes, await)
	if err != nil {
		return err
	}
	s.config.URLs = s.cluster.URLs
	s.generator, err = startStepGenerator[app.Report](ctx, r, load{App: &s.config})
	if err == nil {
		_, err = s.generator.nextReport()
	}
	return err
}

// awaitListener waits until the first node accepts TCP connections.
func awaitListener(ctx context.Context, c *systems.Cluster) error {
	return testbed.Await(ctx, c, 20*time.Millisecond, func() error {
		conn, err := net.Dial("tcp", c.URLs[0])
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

func (s *appServer) stop() {
	for _, c := range []*systems.Cluster{s.cluster, s.broker} {
		if c != nil {
			c.Kill()
			c.Stop()
		}
	}
	if s.generator != nil {
		s.generator.stop()
	}
}

// measureOperations starts the server, and returns the values of a load.
func (s *appServer) measureOperations(ctx context.Context, r *run) ([]float64, error) {
	defer s.stop()
	if err := s.start(ctx, r); err != nil {
		return nil, err
	}
	values := make([]float64, appValueCount)
	emptyResident, emptyCharged, err := s.memory(ctx)
	if err != nil {
		return nil, err
	}
	for i, o := range appOperations {
		if o.prepare != "" {
			if _, _, err := s.runStep(ctx, o.prepare); err != nil {
				return nil, err
			}
		}
		report, cpu, err := s.runStep(ctx, o.step)
		if err != nil {
			return nil, err
		}
		n := float64(report.Operations)
		values[i] = n / slices.Max(cpu)
		values[appTotals+i] = n / stats.Sum(cpu)
		if o.step == app.LoadPages {
			resident, charged, err := s.memory(ctx)
			if err != nil {
				return nil, err
			}
			values[appResident] = (resident - emptyResident) / n
			values[appCharged] = (charged - emptyCharged) / n
		}
		if s.nodes > appRivalNodes {
			return values, nil
		}
	}
	if s.hasTwoCPUs {
		return values[:appClosing], nil
	}

	report, cpu, err := s.runStep(ctx, app.ClosePages)
	if err != nil {
		return nil, err
	}
	values[appClosing] = float64(report.Operations) / stats.Sum(cpu)

	values[appCrowd], err = s.measureCrowd(ctx)
	return values, err
}

// measureCrowd returns the messages of a large room per CPU second of all processes.
func (s *appServer) measureCrowd(ctx context.Context) (float64, error) {
	if _, _, err := s.runStep(ctx, app.JoinCrowd); err != nil {
		return 0, err
	}

	report, cpu, err := s.runStep(ctx, app.ChatInCrowd)
	return float64(report.Operations) / stats.Sum(cpu), err
}

// measurePings returns the values of idle pages.
func (s *appServer) measurePings(ctx context.Context) ([]float64, error) {
	pages, _, err := s.runStep(ctx, app.OpenIdlePages)
	if err != nil {
		return nil, err
	}
	report, cpu, err := s.runStep(ctx, app.StayIdle)
	minutes := float64(pages.Operations) * appIdleTime.Minutes()
	return []float64{
		idleBytes:        float64(report.Bytes) / minutes,
		idleMicroseconds: 1e6 * stats.Sum(cpu) / minutes,
		idlePackets:      float64(report.Packets) / minutes,
	}, err
}

// runStep returns a step's report, and the CPU seconds of each node and of the broker.
func (s *appServer) runStep(ctx context.Context, step app.Step) (report app.Report, cpu []float64, err error) {
	pids := s.cluster.PIDs()
	if s.broker != nil {
		pids = append(pids, s.broker.PIDs()...)
	}
	tail := appTail
	if step == app.ClosePages {
		tail = appCloseTail
	}
	before, err := readEach(pids, procfs.CPUTime)
	if err != nil {
		return report, nil, err
	}
	s.generator.steps.Encode(step) // a failure shows in the next report
	report, err = s.generator.nextReport()
	if err := cmp.Or(err, task.Pause(ctx, tail), testbed.CheckRunning(s.cluster)); err != nil {
		return report, nil, err
	}
	after, err := readEach(pids, procfs.CPUTime)
	for i := range after {
		cpu = append(cpu, (after[i] - before[i]).Seconds())
	}
	return report, cpu, err
}

// memory returns the mean resident memory of the nodes without their code, and the use of
// limits.tables_total.
func (s *appServer) memory(ctx context.Context) (resident, charged float64, err error) {
	sizes, err := readEach(s.cluster.PIDs(), func(pid int) (float64, error) { return process(pid).memory("RssAnon") })
	if err == nil && !s.config.Centrifugo {
		charged, err = testbed.Metric(ctx, s.cluster, 0, `kleeblatt_budget_used_bytes{limit="limits.tables_total"}`)
	}
	return stats.Sum(sizes) / float64(s.nodes), charged, err
}

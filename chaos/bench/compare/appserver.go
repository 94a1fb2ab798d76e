package compare

import (
	"cmp"
	"context"
	"crypto/rand"
	"debug/buildinfo"
	"net"
	"strings"
	"time"

	"kleeblatt/chaos/bench/app"
	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

// The names of servers in the results. That of Centrifugo continues with its version.
const centrifugoName, floorName = "Centrifugo", "floor"

// appServer is a server of the part app. Its broker, cluster and generator are set while it runs.
type appServer struct {
	system    *systems.System
	redis     *systems.System // nil: the server needs no broker
	shape     appShape
	config    app.Config
	broker    *systems.Cluster
	cluster   *systems.Cluster
	generator *stepGenerator[app.Report]
}

func (r *run) newAppServer(product app.Product, system *systems.System, shape appShape) *appServer {
	cfg := app.Config{Server: product, Secret: rand.Text() + rand.Text(), Pages: r.scaled(appPages)}
	return &appServer{system: system, shape: shape, config: cfg}
}

func (r *run) kleeblattServer(shape appShape) (*appServer, error) {
	name := "single"
	if shape.nodes > 1 {
		name = "kleeblatt"
	}
	system, err := systems.Load(name)
	if err != nil {
		return nil, err
	}

	system.Name = oneNode.name
	system.Command = append(system.Command, "--same-host", "tcp", "--config", "{dir}/app.yaml")
	return r.newAppServer(app.Kleeblatt, system, shape), nil
}

// centrifugoServer returns nil if Centrifugo is not installed, or if a cluster lacks Redis.
func (r *run) centrifugoServer(shape appShape) *appServer {
	system := &systems.System{
		Program: "centrifugo",
		Command: []string{"{program}", "--config", "{dir}/app.yaml"},
		URL:     "ws://{host}:{port}/connection/websocket", Ready: "http://{host}:{port}/health",
	}
	if system.Find() != nil {
		return nil
	}
	system.Name = centrifugoName + " " + moduleVersion(system.Path())

	s := r.newAppServer(app.Centrifugo, system, shape)
	if shape.nodes == 1 {
		return s
	}

	s.redis = &systems.System{
		Name: "Redis", Program: "redis-server", URL: "{host}:{port}",
		Command: []string{"{program}", "--bind", "{host}", "--port", "{port}", "--dir", "{dir}", "--save", ""},
	}
	if s.redis.Find() != nil {
		return nil
	}
	return s
}

// floorServer returns nil if the floor has not been built. Each of its nodes has one thread.
func (r *run) floorServer(shape appShape) *appServer {
	system := &systems.System{
		Name: floorName, Program: "kleeblatt-floor",
		Command: []string{"{program}", "{host}:{port}", "{i}", "{joined}"}, Join: []string{"{host}:{port}"},
		URL: "ws://{host}:{port}/", Ready: "http://{host}:{port}/",
	}
	if system.Find() != nil {
		return nil
	}
	return r.newAppServer(app.Floor, system, shape)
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

// start starts the server and its generator. The caller stops them, also after an error.
func (s *appServer) start(ctx context.Context, r *run) (err error) {
	await := scenario.Settled
	if s.redis != nil {
		s.broker, err = r.startIn(ctx, r.network(s.shape.allotment), s.redis, 1, awaitListener)
		if err != nil {
			return err
		}
		s.config.Redis = s.broker.URLs[0]
	} else if s.shape.nodes > 1 && s.config.Server == app.Kleeblatt {
		await = systems.AwaitMesh
	}

	s.system.Files = map[string]string{"app.yaml": s.config.ServerSettings()}
	s.cluster, err = r.startIn(ctx, r.network(s.shape.allotment), s.system, s.shape.nodes, await)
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
	return systems.Await(ctx, c, 20*time.Millisecond, func() error {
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

// runStep returns a step's report, and the CPU seconds of all nodes and the broker.
func (s *appServer) runStep(ctx context.Context, step app.Step) (report app.Report, cpu float64, err error) {
	pids := s.cluster.PIDs()
	if s.broker != nil {
		pids = append(pids, s.broker.PIDs()...)
	}
	tail := appTail
	if step == app.ClosePages {
		tail = appCloseTail
	}

	used, err := cpuTimeDuring(pids, func() (err error) {
		s.generator.steps.Encode(step) // a failure shows in the next report
		report, err = s.generator.nextReport()
		return cmp.Or(err, task.Pause(ctx, tail), systems.CheckRunning(s.cluster))
	})
	return report, used.Seconds(), err
}

// memory returns the mean resident memory of the nodes without their code, and the use of
// limits.tables_total.
func (s *appServer) memory(ctx context.Context) (resident, charged float64, err error) {
	sizes, err := readEach(s.cluster.PIDs(), func(pid int) (float64, error) { return process(pid).memory("RssAnon") })
	if err == nil && s.config.Server == app.Kleeblatt {
		charged, err = systems.Metric(ctx, s.cluster, 0, `kleeblatt_budget_used_bytes{limit="limits.tables_total"}`)
	}
	return stats.Sum(sizes) / float64(s.shape.nodes), charged, err
}

// workers returns the number of workers that a kleeblatt node reports, or 0 for another server.
func (s *appServer) workers(ctx context.Context) (int, error) {
	if s.config.Server != app.Kleeblatt {
		return 0, nil
	}
	loops, err := systems.Series(ctx, s.cluster, 0, "kleeblatt_loop_busy_seconds_total")
	return len(loops), err
}

package compare

import (
	"context"
	_ "embed"
	"fmt"
	"slices"
	"time"

	"kleeblatt/chaos/bench/rooms"
	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/chaos/lab/blocks"
	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

// The part connections runs the rooms workload against one process each of kleeblatt, Bun and NATS.
const (
	connectionsName = "connections"
	// connectionRooms gives 18,000 clients, which fit a limit of 20,000 file descriptors.
	connectionRooms = 3000
	// connectionRate is the number of deliveries per second, which all servers sustain.
	connectionRate = 25_000
	// A step is measured for connectionPeriods times the duration of a run, after roomWarmup.
	connectionPeriods = 3
	broadcastInterval = time.Second
	// settleTime passes before the first step, because NATS pings each client about 2 s after it
	// has connected.
	settleTime = 2500 * time.Millisecond
)

// connectionFigures describes the values of a result, in order.
var connectionFigures = []struct {
	what   string
	format func(float64) string
}{
	{"deliveries per CPU second", short},
	{"delivery p99 (ms)", rounded},
	{"broadcast: delivery p99 (ms)", rounded},
	{"broadcast: a bystander's call, p99 (ms)", rounded},
	{"memory per connection (KB)", rounded},
}

//go:embed bun.mjs
var bunServer string

// installedBun returns a Bun server, or nil if Bun is not installed.
func installedBun() *systems.System {
	s := &systems.System{
		Program: "bun", Command: []string{"{program}", "{dir}/bun.mjs", "{host}", "{port}"},
		Files: map[string]string{"bun.mjs": bunServer},
		URL:   "ws://{host}:{port}/", Ready: "http://{host}:{port}/", Version: []string{"{program}", "--version"},
	}
	if s.Find() != nil {
		return nil
	}
	s.Name = "Bun " + s.What()
	return s
}

// installedNATSOverWebSocket returns a standalone nats-server for WebSocket clients, or nil if none
// is installed.
func installedNATSOverWebSocket() *systems.System {
	s := installedNATS(false)
	if s != nil {
		s.Command = append(s.Command, "--config", "{dir}/nats.conf")
		s.Files = map[string]string{"nats.conf": `websocket { listen: "{host}:{status}", no_tls: true }`}
		s.URL = "ws://{host}:{status}/"
	}
	return s
}

// measureConnections runs the rounds of the part. Each round starts the servers in turn.
func (r *run) measureConnections(ctx context.Context) error {
	return r.runRoomTrials(ctx, connectionsName, r.Rounds, (*trial).compareConnections)
}

func (t *trial) compareConnections(ctx context.Context) error {
	kept, err := systems.Load(noOptions.system)
	if err != nil {
		return err
	}
	plain := *kept
	kept.Name = noOptions.name
	plain.Name = plainRouting.name

	for _, server := range []struct {
		system   *systems.System
		protocol string
	}{
		{kept, rooms.KeptWAMP}, {&plain, rooms.WAMP},
		{installedBun(), rooms.Bun}, {installedNATSOverWebSocket(), rooms.NATS},
	} {
		if server.system == nil {
			continue
		}
		values, err := t.loadServer(ctx, server.system, server.protocol)
		if err != nil {
			return fmt.Errorf("%s: %w", server.system.Name, err)
		}
		t.record(Result{Round: t.round, What: connectionsName, Program: server.system.Name, Values: &values})
		fmt.Fprintf(t.Progress, "  %s: %.4g\n", server.system.Name, values)
	}
	return nil
}

// loadServer starts a server, and returns its values for connectionFigures.
func (t *trial) loadServer(ctx context.Context, s *systems.System, protocol string) ([]float64, error) {
	cluster, err := t.startIn(ctx, t.network(oneWorker), s, 1, scenario.Settled)
	defer cluster.Stop()
	defer cluster.Kill()
	if err != nil {
		return nil, err
	}
	server := startedProgram{Cluster: cluster}.process(0)
	emptyBytes, err := server.memory(procfs.ResidentMemory)
	if err != nil {
		return nil, err
	}
	cfg := rooms.Config{
		URLs:       cluster.URLs,
		Protocol:   protocol,
		Realm:      s.Realm,
		Name:       "g",
		Rooms:      t.scaled(connectionRooms),
		Seed:       roomsSeed,
		Broadcasts: true,
	}
	g, err := startStepGenerator[rooms.Report](ctx, t.run, load{Rooms: &cfg})
	if err != nil {
		return nil, err
	}
	defer g.stop()
	if _, err := g.nextReport(); err != nil {
		return nil, err
	}
	if err := task.Pause(ctx, settleTime); err != nil {
		return nil, err
	}
	steady, cpu, err := t.measureStep(ctx, server, g,
		rooms.Step{DeliveriesPerSecond: float64(t.scaled(connectionRate))})
	if err != nil {
		return nil, err
	}
	broadcast, _, err := t.measureStep(ctx, server, g, rooms.Step{BroadcastInterval: broadcastInterval, Calls: true})
	if err != nil {
		return nil, err
	}
	loadedBytes, err := server.memory(procfs.ResidentMemory)
	milliseconds := func(d time.Duration) float64 { return d.Seconds() * 1e3 }
	return []float64{
		float64(steady.Delivered) / cpu.Seconds(), milliseconds(steady.P99), milliseconds(broadcast.P99),
		milliseconds(broadcast.CallP99),
		(loadedBytes - emptyBytes) / 1e3 / float64(cfg.Rooms*rooms.Size),
	}, err
}

// measureStep runs a step, and returns its report and the server's CPU time in its measured period.
func (t *trial) measureStep(
	ctx context.Context,
	server process,
	g *stepGenerator[rooms.Report],
	step rooms.Step,
) (rooms.Report, time.Duration, error) {
	step.Start = time.Now()
	step.MeasureFrom = step.Start.Add(roomWarmup)
	step.End = step.MeasureFrom.Add(connectionPeriods * t.Duration)
	g.steps.Encode(step) // a failure shows in the next report
	if err := task.Pause(ctx, time.Until(step.MeasureFrom)); err != nil {
		return rooms.Report{}, 0, err
	}
	cpu, err := server.cost(func() error { return task.Pause(ctx, time.Until(step.End)) })
	if err != nil {
		return rooms.Report{}, 0, err
	}
	report, err := g.nextReport()
	return report, cpu, err
}

// measuredServers returns the names of the servers that have values, in the order in which they
// ran.
func measuredServers(results []Result, what string) (names []string) {
	for _, r := range results {
		if r.What == what && r.Values != nil && !slices.Contains(names, r.Program) {
			names = append(names, r.Program)
		}
	}
	return names
}

// connectionsTable has a column for each server.
func connectionsTable(results []Result) string {
	servers := measuredServers(results, connectionsName)
	var rows [][]string
	for i, f := range connectionFigures {
		cells := []string{f.what}
		for _, server := range servers {
			cells = append(cells, withRange(column(valuesOf(results, connectionsName, server), i), f.format))
		}
		rows = append(rows, cells)
	}
	return blocks.Table(append([]string{"measurement"}, servers...), rows)
}

package streambench

import (
	"context"
	"errors"
	"io"
	"regexp"
	"time"

	"kleeblatt/chaos/clients/clientsuite"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/transport/client"
)

const (
	// runTimeout limits a benchmark, apart from its measured period.
	runTimeout = 5 * time.Minute
	procedure  = "bench.procedure"
	otherRealm = "other"

	// nodeConfig lifts the two default limits that the benchmarks exceed by design.
	nodeConfig = `realms: {realm1: {}, ` + otherRealm + `: {}}
same_host: tcp
limits: {rate: 0, connections_per_address: 0}
`
)

// Config configures a benchmark.
type Config struct {
	Binary              string
	Nodes               int
	StreamOrDeviceCount int // the number of streams or devices
	RecordsPerDevice    int // the backlog of each device
	Duration            time.Duration
	Out                 io.Writer

	// These select the clients and the transfers of the benchmark "line".
	Adapters  []clientsuite.Adapter
	Transfers *regexp.Regexp
}

// Benchmark measures one figure and prints it. It returns an error if the figure misses its goal.
type Benchmark func(context.Context, *benchmarkEnv) error

// Benchmarks holds the benchmarks by name.
var Benchmarks = map[string]Benchmark{
	"throughput": benchmarkThroughput,
	"many":       benchmarkManyStreams,
	"backlog":    benchmarkBacklog,
	"line":       benchmarkLines,
}

// benchmarkEnv is the nodes and clients of one benchmark.
type benchmarkEnv struct {
	Config
	nodes   *systems.Cluster
	clients []*client.Client
}

// Run starts the nodes, runs a benchmark and stops them.
func Run(ctx context.Context, benchmark Benchmark, cfg Config) error {
	ctx, cancel := context.WithTimeout(ctx, runTimeout+time.Duration(2*len(itemSizes))*cfg.Duration)
	defer cancel()
	return systems.WithLogDir("", "kleeblatt-streams", func(dir string) error {
		nodes, err := systems.Launch(ctx, systems.Config{
			Binary:   cfg.Binary,
			Nodes:    cfg.Nodes,
			Dir:      dir,
			Settings: nodeConfig,
			Await:    systems.AwaitReady,
		})
		if err != nil {
			return err
		}
		defer nodes.Stop()
		s := &benchmarkEnv{Config: cfg, nodes: nodes}
		defer func() { task.CloseAll(s.clients) }()
		return benchmark(ctx, s)
	})
}

// dial connects a client to the next node in rotation.
func (e *benchmarkEnv) dial(ctx context.Context, background bool) (*client.Client, error) {
	url := e.nodes.URLs[len(e.clients)%len(e.nodes.URLs)]
	c, err := client.Dial(ctx, []string{url}, &client.Options{Serializer: client.MsgPack, Background: background})
	if err == nil {
		e.clients = append(e.clients, c)
	}
	return c, err
}

// startCallee connects a callee, and returns when all nodes know its procedure.
func (e *benchmarkEnv) startCallee(
	ctx context.Context,
	name string,
	o client.RegisterOptions,
	handler client.Handler,
) error {
	c, err := e.dial(ctx, false)
	if err != nil {
		return err
	}
	o.Custom = &client.Custom{"x_barrier": 5000}
	_, err = c.Register(ctx, name, &o, handler)
	return err
}

// startCPUMeasurement returns a function that reports how many CPUs the nodes have used since this
// call.
func (e *benchmarkEnv) startCPUMeasurement() func() float64 {
	began := time.Now()
	used := e.nodes.CPUs()
	return func() float64 { return (e.nodes.CPUs() - used).Seconds() / time.Since(began).Seconds() }
}

var errMissedGoal = errors.New("a figure misses its goal")

func checkGoal(isMet bool) error {
	if isMet {
		return nil
	}
	return errMissedGoal
}

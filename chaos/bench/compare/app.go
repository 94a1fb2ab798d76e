package compare

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kleeblatt/chaos/bench/app"
	"kleeblatt/internal/testing/task"
)

// The part app runs an application's workload against kleeblatt, Centrifugo and the floor.
const (
	appName  = "app"
	appPings = "pings of idle pages"
	appPages = 2000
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

// The suffixes of the servers' names in the variants of idle pages.
const hiddenPages, fastPings = ", hidden page", ", 5 s pings"

// appSizes are the numbers of kleeblatt nodes. Above appRivalNodes, only the memory is measured, in
// one round.
var appSizes = []int{1, appRivalNodes, 6}

// appAllotments are those with which the servers are compared.
var appAllotments = []allotment{defaultWorkers, oneWorker, eightWorkers}

// appShape is the size of a cluster, and what its nodes may use.
type appShape struct {
	nodes     int
	allotment allotment
}

// name is that of the shape's results.
func (s appShape) name() string { return fmt.Sprintf("app on %s, %v", nodeCount(s.nodes), s.allotment) }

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
	{"page close", "", app.ClosePages},
	{"large room message", app.JoinCrowd, app.ChatInCrowd},
}

// The values of a load begin with each operation's rate per CPU second of all processes. These
// follow.
const (
	appResident = len(appOperations) + iota // the mean growth of the nodes' resident memory, per page
	appCharged                              // the use of limits.tables_total per page; only kleeblatt
	appWorkers                              // of each node; only kleeblatt
	appValueCount
)

// The values of idle pages, per page and minute.
const (
	idleBytes = iota
	idleMicroseconds
	idlePackets
)

// measureApp runs the rounds of the workload with each shape, and then those of the idle pages.
func (r *run) measureApp(ctx context.Context) error {
	var experiments []experiment
	for _, nodes := range appSizes {
		for _, a := range appAllotments {
			shape := appShape{nodes, a}
			e := experiment{
				figures: []figure{{what: shape.name()}},
				measure: func(t *trial, ctx context.Context) ([]float64, error) {
					return nil, t.compareApp(ctx, shape)
				},
			}

			if nodes <= appRivalNodes {
				experiments = append(experiments, e)
			} else if a == oneWorker {
				e.rounds = 1
				experiments = append(experiments, e)
			}
		}
	}

	pings := experiment{figures: []figure{{what: appPings}}, measure: (*trial).comparePings, rounds: appIdleRounds}
	return r.runExperiments(ctx, append(experiments, pings))
}

// compareApp runs the servers in turn, and records their values.
func (t *trial) compareApp(ctx context.Context, shape appShape) error {
	ours, err := t.kleeblattServer(shape)
	if err != nil {
		return err
	}
	servers := []*appServer{ours}
	if shape.nodes <= appRivalNodes {
		servers = append(servers, t.centrifugoServer(shape))
		if shape.allotment == oneWorker {
			servers = append(servers, t.floorServer(shape))
		}
	}

	for _, s := range installed(servers) {
		values, err := s.measureOperations(ctx, t.run)
		if err != nil {
			return fmt.Errorf("%s: %w", s.system.Name, err)
		}

		t.record(Result{Round: t.round, What: shape.name(), Program: s.system.Name, Values: &values})
		fmt.Fprintf(t.Progress, "  %s: %.0f\n", s.system.Name, values)
	}
	return nil
}

func installed(servers []*appServer) []*appServer {
	return slices.DeleteFunc(servers, func(s *appServer) bool { return s == nil })
}

// idleServers returns the installed servers and variants that are compared with idle pages.
func (r *run) idleServers() ([]*appServer, error) {
	shape := appShape{1, defaultWorkers}
	visible, err := r.kleeblattServer(shape)
	if err != nil {
		return nil, err
	}
	hidden, err := r.kleeblattServer(shape)
	if err != nil {
		return nil, err
	}
	hidden.config.Hidden = true // Centrifugo treats all pages alike

	fast := r.centrifugoServer(shape)
	if fast != nil {
		fast.config.FastPings = true
	}
	return installed([]*appServer{visible, hidden, r.centrifugoServer(shape), fast, r.floorServer(shape)}), nil
}

// comparePings runs the servers at the same time, because they are nearly idle, and records their
// values.
func (t *trial) comparePings(ctx context.Context) ([]float64, error) {
	servers, err := t.idleServers()
	if err != nil {
		return nil, err
	}
	for _, s := range servers { // concurrent starts could choose the same ports
		defer s.stop()
		if err := s.startIdle(ctx, t.run, appIdleTime); err != nil {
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
		name := s.system.Name
		if s.config.Hidden {
			name += hiddenPages
		} else if s.config.FastPings {
			name += fastPings
		}
		t.record(Result{Round: t.round, What: appPings, Program: name, Values: &values[i]})
	}
	return nil, nil
}

// measureOperations starts the server, and returns the values of a load.
func (s *appServer) measureOperations(ctx context.Context, r *run) ([]float64, error) {
	defer s.stop()
	if err := s.start(ctx, r); err != nil {
		return nil, err
	}

	workers, err := s.workers(ctx)
	if err != nil {
		return nil, err
	}
	emptyResident, emptyCharged, err := s.memory(ctx)
	if err != nil {
		return nil, err
	}

	values := make([]float64, appValueCount)
	values[appWorkers] = float64(workers)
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
		values[i] = n / cpu

		if o.step == app.LoadPages {
			resident, charged, err := s.memory(ctx)
			if err != nil {
				return nil, err
			}
			values[appResident] = (resident - emptyResident) / n
			values[appCharged] = (charged - emptyCharged) / n
		}
		if s.shape.nodes > appRivalNodes {
			break
		}
	}
	return values, nil
}

// startIdle is start for measurePings.
func (s *appServer) startIdle(ctx context.Context, r *run, idleTime time.Duration) error {
	s.config.Pages = r.scaled(appIdlePages)
	s.config.ArrivalTime = appArrivalTime
	s.config.SettleTime = appSettleTime
	s.config.IdleTime = idleTime
	return s.start(ctx, r)
}

// measurePings returns the values of idle pages.
func (s *appServer) measurePings(ctx context.Context) ([]float64, error) {
	pages, _, err := s.runStep(ctx, app.OpenIdlePages)
	if err != nil {
		return nil, err
	}
	report, cpu, err := s.runStep(ctx, app.StayIdle)
	minutes := float64(pages.Operations) * s.config.IdleTime.Minutes()
	return []float64{
		idleBytes:        float64(report.Bytes) / minutes,
		idleMicroseconds: 1e6 * cpu / minutes,
		idlePackets:      float64(report.Packets) / minutes,
	}, err
}

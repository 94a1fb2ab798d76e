package telemetry

import (
	"strconv"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/session"
)

// A collector emits the values of one metric.
type collector func(s *Sample, emit emitFunc)

// An emitFunc receives one value of a metric. The label is ignored if the metric has none.
type emitFunc func(label string, value float64)

type number interface{ int | int64 | uint64 | float64 }

// total returns the sum of the collector's values.
func (c collector) total(s *Sample) (sum uint64) {
	c(s, func(_ string, value float64) { sum += uint64(value) })
	return sum
}

func nodeValue[T number](read func(*Sample) T) collector {
	return func(s *Sample, emit emitFunc) { emit("", float64(read(s))) }
}

func sumOfWorkers[T number](s *Sample, read func(*WorkerSample) T) float64 {
	var sum T
	for i := range s.Workers {
		sum += read(&s.Workers[i])
	}
	return float64(sum)
}

func workerSum[T number](read func(*WorkerSample) T) collector {
	return func(s *Sample, emit emitFunc) { emit("", sumOfWorkers(s, read)) }
}

// workerCounts adds up an array that has one count for each label.
func workerCounts(labels []string, read func(*WorkerSample) []uint64) collector {
	return func(s *Sample, emit emitFunc) {
		for i, label := range labels {
			emit(label, sumOfWorkers(s, func(w *WorkerSample) uint64 { return read(w)[i] }))
		}
	}
}

// timestamp emits a time in Unix seconds, or nothing if the time is zero.
func timestamp(read func(*Sample) time.Time) collector {
	return func(s *Sample, emit emitFunc) {
		if t := read(s); !t.IsZero() {
			emit("", float64(t.UnixMilli())/1000)
		}
	}
}

// processValue emits nothing if the system does not report the metric.
func processValue[T number](read func(*ProcessMetrics) T) collector {
	return func(s *Sample, emit emitFunc) {
		if v := read(&s.Process); v > 0 {
			emit("", float64(v))
		}
	}
}

// postgresValue emits nothing on a node without the setting postgres.
func postgresValue[T number](read func(*Sample) T) collector {
	return func(s *Sample, emit emitFunc) {
		if s.Postgres != nil {
			emit("", float64(read(s)))
		}
	}
}

func byLabel(read func(*Sample) []alarm.Count) collector {
	return func(s *Sample, emit emitFunc) {
		for _, n := range read(s) {
			emit(n.Label, float64(n.Value))
		}
	}
}

func perLoop(read func(*WorkerSample) time.Duration) collector {
	return func(s *Sample, emit emitFunc) {
		for i := range s.Workers {
			emit(strconv.Itoa(i), read(&s.Workers[i]).Seconds())
		}
	}
}

func perPeer[T number](read func(*cluster.PeerReport) T) collector {
	return func(s *Sample, emit emitFunc) {
		for i := range s.Cluster.Peers {
			p := &s.Cluster.Peers[i]
			emit(p.Name, float64(read(p)))
		}
	}
}

func perPlugin[T number](read func(*admin.PluginCounters) T) collector {
	return func(s *Sample, emit emitFunc) {
		for _, p := range s.sumPluginCounters() {
			emit(p.Name, float64(read(&p)))
		}
	}
}

func perORSet[T number](read func(*gossip.PartStatus) T) collector {
	return func(s *Sample, emit emitFunc) {
		for _, p := range s.Cluster.Parts {
			emit(p.Owner, float64(read(&p)))
		}
	}
}

func perBudget(read func(*alarm.Budget) uint64) collector {
	return func(s *Sample, emit emitFunc) {
		for _, b := range s.Budgets {
			emit(b.Name, float64(read(&b)))
		}
	}
}

func perRealm(read func(*realmCounts) uint64) collector {
	return func(s *Sample, emit emitFunc) {
		for _, r := range s.countsByRealm() {
			emit(r.label, float64(read(&r)))
		}
	}
}

type realmCounts struct {
	label                   string
	sessions, events, calls uint64
}

// otherRealmsLabel is the metric label shared by all realms that have no label of their own. It
// cannot collide with a realm's name, because those contain no spaces.
const otherRealmsLabel = "all others"

func (s *Sample) countsByRealm() (all []realmCounts) {
	const others = session.MaxRealmsWithOwnCounters
	for i, r := range s.Realms {
		if (r.Freed() || !r.Served()) && i != others {
			continue
		}

		if i <= others {
			counts := realmCounts{label: r.Name}
			if i == others {
				counts.label = otherRealmsLabel
			}
			for w := range s.Workers {
				counts.events += s.Workers[w].Realms[i].Events
				counts.calls += s.Workers[w].Realms[i].Calls
			}
			all = append(all, counts)
		}
		all[len(all)-1].sessions += uint64(r.Sessions())
	}
	return all
}

func (s *Sample) relaysFromPostgres() bool {
	return s.Postgres.Node == s.Name && s.Postgres.Problem == ""
}

func (s *Sample) nearWaitTimeouts() uint64 {
	ofWorkers := sumOfWorkers(s, func(w *WorkerSample) uint64 { return w.NearWaitTimeouts })
	return uint64(ofWorkers) + s.Cluster.ListReadsOverLimit
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

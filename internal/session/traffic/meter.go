package traffic

import "kleeblatt/internal/session/traffic/sketch"

const (
	// MaxTrackedProcedures and MaxTrackedTopics are how many URIs a worker tracks.
	MaxTrackedProcedures = 512
	MaxTrackedTopics     = 1024
)

// Realm identifies a realm. Its index may be reused for another name.
type Realm struct {
	Index int
	Name  string
}

// Config configures a Meter.
type Config struct {
	Now               int64 // the current time in nanoseconds, on the clock that is passed to StartPeriodIfDue
	RandomSeed        uint64
	MetricURIPrefixes []string // URIs with one of these prefixes get a metric series of their own

	IgnoredErrors []string // error URIs that RecentCallOutcomes does not count
}

// Meter measures the traffic of one worker. It allocates only until its tables are full.
type Meter struct {
	sessions     sessionTable
	eventSampler eventSampler
	procedures   sketch.Table[procedure]
	topics       sketch.Table[topic]
	callees      calleeTable
	clock        periodClock
	randomState  uint64

	topicsEvictedRecently, proceduresEvictedRecently inexactFlag

	countsByRealm                    []*recentRealmCounts // the counts of each active realm, by realm index
	denialCounts, droppedEventCounts recentPeriods[uint64]
	// the recently ended sessions that were slow consumers or had a request denied, the oldest
	// first
	closedSessions []closedSession
	metricSeries   seriesTable
	ignoredErrors  []string
}

type realmCounts struct{ publications, deliveries, calls, errors, ignoredErrors uint64 }

type recentRealmCounts struct {
	counts    recentPeriods[realmCounts]
	name      string
	isTracked bool // used only within startPeriodOfRealms
}

func (r *recentRealmCounts) addEvents(c TopicCounts) {
	r.counts[0].publications += c.Publications
	r.counts[0].deliveries += c.Deliveries
}

func (r *recentRealmCounts) total() (sum realmCounts) {
	for _, c := range r.counts {
		sum.publications += c.publications
		sum.deliveries += c.deliveries
		sum.calls += c.calls
		sum.errors += c.errors
		sum.ignoredErrors += c.ignoredErrors
	}
	return sum
}

// NewMeter returns a meter whose first period starts now.
func NewMeter(c Config) Meter {
	return Meter{
		topics:        sketch.New[topic](MaxTrackedTopics, c.RandomSeed),
		procedures:    sketch.New[procedure](MaxTrackedProcedures, c.RandomSeed),
		clock:         periodClock{periodStartTimes: [4]int64{c.Now, c.Now, c.Now, c.Now}},
		randomState:   c.RandomSeed,
		metricSeries:  seriesTable{uriPrefixes: c.MetricURIPrefixes},
		ignoredErrors: c.IgnoredErrors,
	}
}

// StartPeriodIfDue starts a new measurement period if the current one is over. If it is called
// late, the rates cover a longer time.
func (m *Meter) StartPeriodIfDue(now int64) {
	if !m.clock.startPeriodIfDue(now) {
		return
	}

	m.flushAllPendingCounts()
	if m.clock.periodNumber%2 == 0 {
		m.sessions.startNewPeriodPair()
	}

	m.topics.DecayAndPrune(func(t *topic) bool { return t.counts.startNewPeriod() })
	m.procedures.DecayAndPrune((*procedure).startNewPeriod)
	m.topics.EvictionCount = 0
	m.procedures.EvictionCount = 0

	m.callees.startNewPeriod()
	m.eventSampler.startNewPeriod()
	m.denialCounts.startNewPeriod()
	m.droppedEventCounts.startNewPeriod()
	m.startPeriodOfRealms()
}

// startPeriodOfRealms also forgets the idle realms, except those to which a tracked topic or
// procedure still points.
func (m *Meter) startPeriodOfRealms() {
	for e := range m.topics.All {
		e.Value.realm.isTracked = true
	}
	for e := range m.procedures.All {
		e.Value.realmCounts.isTracked = true
	}

	for i, r := range m.countsByRealm {
		if r == nil {
			continue
		}

		hasCounts := r.counts.startNewPeriod()
		if !hasCounts && !r.isTracked {
			m.countsByRealm[i] = nil
		}
		r.isTracked = false
	}
}

func (m *Meter) flushAllPendingCounts() {
	for e := range m.topics.All {
		e.Value.flushPending()
	}
	for e := range m.procedures.All {
		m.flushPendingCalls(&e.Value)
	}
}

// CountDenial counts a request that was not authorized.
func (m *Meter) CountDenial() { m.denialCounts[0]++ }

func (m *Meter) countsOfRealm(r Realm) *recentRealmCounts {
	for r.Index >= len(m.countsByRealm) {
		m.countsByRealm = append(m.countsByRealm, nil)
	}
	if w := m.countsByRealm[r.Index]; w == nil || w.name != r.Name {
		m.countsByRealm[r.Index] = &recentRealmCounts{name: r.Name}
	}
	return m.countsByRealm[r.Index]
}

// randomBelow returns a pseudo-random number below n.
func (m *Meter) randomBelow(n uint64) uint64 {
	m.randomState = m.randomState*6364136223846793005 + 1442695040888963407
	return m.randomState >> 32 * n >> 32
}

package telemetry

import (
	"log/slog"
	"net"
	"sync"
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/ops/timeline"
)

const (
	alarmCheckInterval = time.Second
	// peerChangeCheckDelay is how long the alarm check is delayed after a peer's state has changed,
	// so that one check also covers the changes that follow immediately. A check costs more in a
	// large cluster, so the delay is at least checkDelayPerPeer times the number of peers.
	peerChangeCheckDelay = 50 * time.Millisecond
	checkDelayPerPeer    = 5 * time.Millisecond
	// settingsCompareInterval is how often this node compares its settings with those of a peer, as
	// long as the peer's settings are unknown or differ.
	settingsCompareInterval = 10 * time.Second
)

// Node is the node that a Monitor watches. Its methods are called on the monitor's goroutine.
type Node interface {
	Sample() *Sample
	// CompareSettings starts comparing this node's settings with those of the peers for which a
	// comparison is due. The result appears in a later Sample.
	CompareSettings()
}

// Monitor evaluates the alarms, once a second and whenever a peer's state changes. It also records
// the timeline of metrics and events for the status page.
type Monitor struct {
	LoginFailures LoginFailures
	Lockouts      Lockouts

	log                *slog.Logger
	peersChangedSignal chan struct{}
	stop               chan struct{}
	runWaitGroup       sync.WaitGroup
	ownAddress         addressWatch
	stalls             stallWatch

	mu               sync.Mutex // guards the following fields
	alarms           alarm.Tracker
	lastFacts        alarm.Facts // the inputs of the last alarm check
	timelineRecorder timelineRecorder
	certificates     []alarm.Certificate
	reloadError      string
	configLoadedAt   time.Time // when the current configuration was loaded
}

// NewMonitor returns a monitor that has not started.
func NewMonitor(log *slog.Logger, certificates []alarm.Certificate) *Monitor {
	return &Monitor{
		log:                log,
		peersChangedSignal: make(chan struct{}, 1),
		stop:               make(chan struct{}),
		certificates:       certificates,
		configLoadedAt:     time.Now(),
	}
}

// Start starts the goroutines that sample the node, evaluate the alarms and detect stalls. It takes
// the first sample itself, because that is the baseline of the counters: a failure after Start must
// not be part of it.
func (m *Monitor) Start(n Node) {
	first := n.Sample()
	m.runWaitGroup.Go(func() { m.run(n, first) })
	m.runWaitGroup.Go(func() { m.stalls.run(m.stop) })
}

// Stop stops the goroutines. It must be called once, before the node's loops stop.
func (m *Monitor) Stop() {
	close(m.stop)
	m.runWaitGroup.Wait()
}

func (m *Monitor) run(n Node, s *Sample) {
	ticker := time.NewTicker(alarmCheckInterval)
	defer ticker.Stop()

	for ticks, ticked := 0, true; ; {
		if ticked && ticks%int(timeline.SampleInterval/alarmCheckInterval) == 0 {
			m.sampleTimeline(s)
		}
		if ticked && ticks%int(settingsCompareInterval/alarmCheckInterval) == 0 {
			n.CompareSettings()
		}
		m.checkAlarms(s)

		wakesBy := time.Now().Add(alarmCheckInterval)
		select {
		case <-ticker.C:
			ticks = ticks + 1
			ticked = true
		case <-m.peersChangedSignal:
			ticked = false
			delay := max(peerChangeCheckDelay, checkDelayPerPeer*time.Duration(len(s.Cluster.Peers)))
			wakesBy = wakesBy.Add(delay)
			time.Sleep(delay)
		case <-m.stop:
			return
		}

		m.stalls.observe(wakesBy, time.Now())
		s = n.Sample()
	}
}

func (m *Monitor) sampleTimeline(s *Sample) {
	counts := timeline.Counters{
		ReadAtMillis:    time.Now().UnixMilli(),
		DroppedMessages: collector(emitDropped).total(s) + collector(emitLostFrames).total(s),
		MemoryBytes:     memoryInUse(),
		CallLatencyP99:  s.CallP99(),
	}
	for i := range s.Workers {
		w := &s.Workers[i]
		counts.Events += w.Events
		counts.Calls += w.Calls
		counts.Sessions += w.Sessions
		for _, n := range w.CallErrors {
			counts.FailedCalls += n
		}
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.timelineRecorder.timeline.AddSample(counts)
}

// checkAlarms evaluates the alarms, and logs those that begin or end.
func (m *Monitor) checkAlarms(s *Sample) {
	f := s.Facts()
	f.Logins = m.LoginFailures.Summarize(s.At, s.successfulLogins())
	f.LockedOutUsers = m.Lockouts.check(s.At)
	f.HasLostAddress = m.ownAddress.check(s.At, s.Advertised, net.InterfaceAddrs)
	f.Stalls, f.StalledFor = m.stalls.summarize(s.At)
	if limit := MemoryLimit(); limit > 0 {
		f.Memory = memoryInUse()
		f.MemoryMax = uint64(limit)
	}

	m.mu.Lock()
	f.Certificates = m.certificates
	f.ReloadError = m.reloadError
	began, ended := m.alarms.Update(f)
	m.timelineRecorder.recordChanges(&m.lastFacts, &f, s.Readiness, began, ended)
	m.lastFacts = f
	m.mu.Unlock()

	for _, a := range began {
		m.log.Warn(a.Text, "alarm", a.Name, "remedy", a.Remedy)
	}
	for _, a := range ended {
		m.log.Info("resolved: "+a.Text, "alarm", a.Name, "lasted", alarm.FormatDuration(f.Now.Sub(a.Since)))
	}
}

// PeersChanged schedules an alarm check because a peer's state has changed. It never blocks.
func (m *Monitor) PeersChanged() {
	select {
	case m.peersChangedSignal <- struct{}{}:
	default:
	}
}

// RecordReloadFailure raises the reload_failed alarm, which stays active until RecordReload is
// called.
func (m *Monitor) RecordReloadFailure(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reloadError = err.Error()
}

// RecordReload records that a new configuration is in effect.
func (m *Monitor) RecordReload(certificates []alarm.Certificate) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.reloadError = ""
	m.certificates = certificates
	m.configLoadedAt = time.Now()
	m.timelineRecorder.addEvent(m.configLoadedAt, timeline.Info, "configuration reloaded")
}

// Alarms returns the active alarms and a summary of the node's health.
func (m *Monitor) Alarms() (summary string, alarms []alarm.Alarm) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lastFacts.Name == "" {
		return "The node is starting.", nil
	}
	return m.lastFacts.Summary(time.Now()), m.alarms.Alarms()
}

// LastCheck returns the result of the latest alarm check, for the status page.
func (m *Monitor) LastCheck() admin.ClusterCheck {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.timelineRecorder.nextAlarmCheckDone == nil {
		m.timelineRecorder.nextAlarmCheckDone = make(chan struct{})
	}
	return admin.ClusterCheck{
		At:    m.lastFacts.Now,
		Nodes: m.lastFacts.Nodes,
		Past:  m.timelineRecorder.timeline.Snapshot(),
		Next:  m.timelineRecorder.nextAlarmCheckDone,
	}
}

// AddMetrics adds to s the metrics of alarms, certificates and the last reload.
func (m *Monitor) AddMetrics(s *Sample) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, name := range alarm.Names() {
		addCount(&s.OpenAlarms, name, 0)
	}
	for _, a := range m.alarms.Alarms() {
		addCount(&s.OpenAlarms, a.Name, 1)
	}

	for _, x := range m.certificates {
		expiry := admin.Count{Label: x.Use, Value: uint64(max(0, x.Ends.Unix()))}
		earliest := findOrAppend(&s.CertificateExpiries, expiry, func(c admin.Count) string { return c.Label })
		earliest.Value = min(earliest.Value, expiry.Value)
	}

	s.ReloadOK = m.reloadError == ""
	s.ReloadedAt = m.configLoadedAt
}

// addCount adds n to the count with that label, and appends the count if it is new.
func addCount(counts *[]admin.Count, label string, n uint64) {
	findOrAppend(counts, admin.Count{Label: label}, func(c admin.Count) string { return c.Label }).Value += n
}

package streambench

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"time"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/client/outbox"
	"kleeblatt/internal/ops/bench"
	"kleeblatt/transport/client"
)

const (
	backendCount = 2
	// maxAddedP99Latency is how much the devices may add to the other realm's p99.
	maxAddedP99Latency = 100 * time.Millisecond
	baselineTime       = 2 * time.Second
	// probeWarmup lets the other realm's clients connect before the devices return.
	probeWarmup      = time.Second
	meterReadingJSON = `{"time":"2026-01-01T00:00:00Z","meter":"meter-17","kwh":1234.5,"volts":229.8}`
)

// benchmarkBacklog connects all devices at once, each with a full outbox, and measures the calls of
// another realm meanwhile.
func benchmarkBacklog(ctx context.Context, s *benchmarkEnv) error {
	db := &database{keys: map[string]bool{}}
	for range backendCount {
		if err := s.startCallee(ctx, procedure, client.RegisterOptions{Invoke: client.RoundRobin, DiscloseCaller: true},
			db.ingest); err != nil {
			return err
		}
	}
	stores := make([]*memoryStore, s.StreamOrDeviceCount)
	for i := range stores {
		stores[i] = newStoreWithBacklog(s.RecordsPerDevice)
	}
	baseline, err := s.measureOtherRealmLatency(ctx, baselineTime)
	if err != nil {
		return err
	}

	var loaded bench.Latency
	var probeErr error
	var storedDuringProbe int
	var probing sync.WaitGroup
	probing.Go(func() {
		loaded, probeErr = s.measureOtherRealmLatency(ctx, s.Duration)
		storedDuringProbe = db.keyCount()
	})
	time.Sleep(probeWarmup)
	began := time.Now()
	nodeCPUs := s.startCPUMeasurement()
	boxes, err := s.connectDevices(ctx, stores)
	probing.Wait()
	if err := cmp.Or(err, probeErr); err != nil {
		return err
	}
	added := microsToDuration(loaded.P99 - baseline.P99)
	fmt.Fprintf(s.Out,
		"other realm: p99 %v alone; with %d devices p50 %v, p99 %v, max %v (goal: at most %v more at p99)\n",
		microsToDuration(baseline.P99), s.StreamOrDeviceCount, microsToDuration(loaded.P50),
		microsToDuration(loaded.P99), microsToDuration(loaded.Max), maxAddedP99Latency)
	fmt.Fprintf(s.Out, "meanwhile %d of %d records were stored, and the nodes used %.2f CPUs\n",
		storedDuringProbe, s.StreamOrDeviceCount*s.RecordsPerDevice, nodeCPUs())

	for _, box := range boxes {
		if err := box.Flush(ctx); err != nil {
			return err
		}
	}
	if db.keyCount() != s.StreamOrDeviceCount*s.RecordsPerDevice {
		return fmt.Errorf("the outboxes are empty, but the backends have %d of %d records",
			db.keyCount(), s.StreamOrDeviceCount*s.RecordsPerDevice)
	}
	fmt.Fprintf(s.Out, "all records were stored within %v\n", time.Since(began).Round(100*time.Millisecond))
	return checkGoal(added <= maxAddedP99Latency)
}

// connectDevices starts a client with an outbox for each store. The outboxes stop with their
// clients.
func (e *benchmarkEnv) connectDevices(ctx context.Context, stores []*memoryStore) ([]*outbox.Box, error) {
	var boxes []*outbox.Box
	for _, store := range stores {
		c, err := e.dial(ctx, true)
		if err != nil {
			return nil, err
		}
		box, err := outbox.Open(engine.FromPublic(c), store,
			outbox.Options{Procedure: procedure, OnError: func(error) {}})
		if err != nil {
			return nil, err
		}
		boxes = append(boxes, box)
	}
	return boxes, nil
}

// measureOtherRealmLatency makes 200 calls a second in the other realm, and returns their latency
// from the scheduled time.
func (e *benchmarkEnv) measureOtherRealmLatency(ctx context.Context, d time.Duration) (bench.Latency, error) {
	cmd := exec.CommandContext(ctx, e.nodes.System.Path(), "bench", "rpc", "--url", e.nodes.URLs[0],
		"--realm", otherRealm,
		"--callers", "1", "--callees", "1", "--rate", "200", "--warmup", probeWarmup.String(), "--duration", d.String(),
		"-o", "json")
	out, err := cmd.Output()
	var report bench.Report
	if err == nil {
		err = json.Unmarshal(out, &report)
	}
	if err != nil {
		return bench.Latency{}, fmt.Errorf("the calls in the other realm failed: %w: %s", err, out)
	}
	return report.Latency, nil
}

func microsToDuration(n float64) time.Duration {
	return time.Duration(n * float64(time.Microsecond)).Round(100 * time.Microsecond)
}

// database is the backends' set of stored keys.
type database struct {
	mu   sync.Mutex
	keys map[string]bool
}

func (db *database) ingest(_ context.Context, call *client.Invocation) (any, error) {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.keys[call.OutboxKey] = true
	return nil, nil
}

func (db *database) keyCount() int {
	db.mu.Lock()
	defer db.mu.Unlock()
	return len(db.keys)
}

// memoryStore is an outbox.Store in memory. Real devices each have a disk, and one shared disk
// would throttle them.
type memoryStore struct{ records []outbox.Record }

func newStoreWithBacklog(records int) *memoryStore {
	m, value := &memoryStore{}, []byte(meterReadingJSON)
	for seq := range uint64(records) {
		m.records = append(m.records,
			outbox.Record{Seq: seq, Key: engine.NewSecret(), StoredAt: time.Now(), Value: value})
	}
	return m
}

func (m *memoryStore) search(seq uint64) (int, bool) {
	return slices.BinarySearchFunc(m.records, seq, func(r outbox.Record, seq uint64) int {
		return cmp.Compare(r.Seq, seq)
	})
}

func (m *memoryStore) Put(records ...outbox.Record) error {
	for _, r := range records {
		if i, found := m.search(r.Seq); found {
			m.records[i] = r
		} else {
			m.records = slices.Insert(m.records, i, r)
		}
	}
	return nil
}

func (m *memoryStore) Delete(seqs []uint64) error {
	m.records = slices.DeleteFunc(m.records, func(r outbox.Record) bool { return slices.Contains(seqs, r.Seq) })
	return nil
}

func (m *memoryStore) FirstAtOrAfter(seq uint64) (outbox.Record, bool, error) {
	if i, _ := m.search(seq); i < len(m.records) {
		return m.records[i], true, nil
	}
	return outbox.Record{}, false, nil
}

func (m *memoryStore) Close() error { return nil }

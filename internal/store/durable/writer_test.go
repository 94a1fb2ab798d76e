package durable

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// host is a memory of keys and values with a writer. Its disk runs a job only when the test lets
// it.
type host struct {
	*Writer
	memory, disk MemoryStorage
	now          int64
	job          func()
}

var clock = Record{Key: "clock", Value: "1"}

func newHost() *host {
	h := &host{now: 1}
	h.Writer = NewWriter(&h.disk, h)
	h.Tick(h.now)
	return h
}

func (h *host) Now() int64 { return h.now }
func (h *host) Submit(job, done func()) {
	h.job = func() {
		h.job = nil
		job()
		done()
	}
}
func (h *host) CollectDeferredChanges() Record { return clock }
func (h *host) OnStorageDamaged(error)         {}
func (h *host) HealthChanged()                 {}

func (h *host) Snapshot() Snapshot { return h.memory.Clone().Records }

func (h *host) put(key, value string) {
	h.memory.Commit([]Record{{Key: key, Value: value}})
	h.Put(key, value)
}

// advance ticks only when the writer has asked for it.
func (h *host) advance(d time.Duration, stalled bool) {
	for end := h.now + int64(d); h.now < end; h.now += int64(50 * time.Millisecond) {
		if at := h.WakeAt(); at != 0 && at <= h.now {
			h.Tick(h.now)
		}
		if h.job != nil && !stalled {
			h.job()
		}
	}
}

func (h *host) stored() bool {
	return slices.Equal(h.disk.Records(), SortByKey(append(h.memory.Records(), clock)))
}

func TestDiskConvergesThroughFaults(t *testing.T) {
	for seed := range uint64(200) {
		h := newHost()
		r := rand.New(rand.NewPCG(seed, 0))
		for step := range 60 {
			key := fmt.Sprint(r.IntN(8))
			present := slices.ContainsFunc(h.memory.Records(), func(x Record) bool { return x.Key == key })
			switch op := r.IntN(12); {
			case op < 5 && present:
				h.memory.Commit([]Record{{Key: key}})
				[]func(string){h.Delete, h.DeleteAfterDelay}[op%2](key)
			case op < 5:
				h.memory.Commit([]Record{{Key: key, Value: "inserted"}})
				h.Insert(key, "inserted")
			case op < 7:
				h.put("x"+key, fmt.Sprint(step))
			case op == 7:
				h.disk.Err = []error{nil, errors.New("full")}[r.IntN(2)]
			case op == 8 && r.IntN(3) == 0:
				h.disk.SimulateDamage(func(Record) bool { return r.IntN(2) == 0 })
			default:
				h.advance(time.Duration(r.IntN(3000))*time.Millisecond, r.IntN(3) == 0)
			}
		}
		h.disk.Err = nil
		h.advance(31*time.Second, seed%2 == 0)
		if seed%2 == 0 {
			if err := h.Flush(); err != nil {
				t.Fatal(err)
			}
		} else {
			h.ScheduleCommit()
			h.advance(5*time.Second, false)
		}
		if s := h.Stats(); !h.stored() || s.Behind || s.PendingBytes != 0 {
			t.Fatalf("seed %d: the disk has %v and memory %v: %+v", seed, h.disk.Records(), h.memory.Records(), s)
		}
	}
}

// smallDisk refuses every write that contains the value "large".
type smallDisk struct{ *MemoryStorage }

func refuseLarge(records []Record, write func() error) error {
	if slices.ContainsFunc(records, func(r Record) bool { return r.Value == "large" }) {
		return errors.New("full")
	}
	return write()
}

func (d smallDisk) Commit(changes []Record) error {
	return refuseLarge(changes, func() error { return d.MemoryStorage.Commit(changes) })
}

func (d smallDisk) Replace(records []Record, setAside bool) error {
	return refuseLarge(records, func() error { return d.MemoryStorage.Replace(records, setAside) })
}

// fullDisk applies only the deletions of a write, as package boltstore may on a full volume.
type fullDisk struct{ *MemoryStorage }

func (d fullDisk) Commit(changes []Record) error {
	d.MemoryStorage.Commit(slices.DeleteFunc(slices.Clone(changes), func(r Record) bool { return r.Value != "" }))
	return PartialCommitError{Cause: errors.New("full")}
}

func (d fullDisk) Replace(records []Record, _ bool) error {
	var deletions []Record
	for _, stored := range d.Records() {
		if !slices.ContainsFunc(records, func(r Record) bool { return r.Key == stored.Key }) {
			deletions = append(deletions, Record{Key: stored.Key})
		}
	}
	return d.Commit(deletions)
}

func TestSupersededRecordStaysUntilItsReplacementIsCommitted(t *testing.T) {
	for _, rewriteAt := range []string{"never", "before", "after"} {
		h := newHost()
		retry := Record{Key: "retry", Value: "event"}
		h.put(retry.Key, retry.Value)
		h.advance(time.Second, false)

		h.storage = fullDisk{&h.disk}
		if rewriteAt == "before" {
			h.ScheduleRewrite(false)
		}
		h.memory.Commit([]Record{{Key: retry.Key}})
		h.DeleteAfterCommit(retry)
		h.put("original", "event")
		if rewriteAt == "after" {
			h.ScheduleRewrite(false)
		}
		h.advance(time.Minute, false)
		if !slices.Contains(h.disk.Records(), retry) {
			t.Errorf("rewrite %s: the full disk has lost the event: %v", rewriteAt, h.disk.Records())
		}

		h.storage = &h.disk
		h.advance(time.Minute, false)
		if !h.stored() {
			t.Errorf("rewrite %s: the disk has %v and memory %v", rewriteAt, h.disk.Records(), h.memory.Records())
		}
	}
}

// measuredDisk records the largest number of records in a write.
type measuredDisk struct {
	Storage
	maxRecords int
}

func (d *measuredDisk) Commit(changes []Record) error {
	d.maxRecords = max(d.maxRecords, len(changes))
	return d.Storage.Commit(changes)
}

func (d *measuredDisk) Replace(records []Record, setAside bool) error {
	d.maxRecords = max(d.maxRecords, len(records))
	return d.Storage.Replace(records, setAside)
}

func eventNumber(n int) Record { return Record{Key: fmt.Sprintf("event %04d", n), Value: "event"} }

// displace adds the nth event to a history that keeps only one.
func (h *host) displace(n int) {
	old := eventNumber(n - 1)
	r := eventNumber(n)
	h.memory.Commit([]Record{{Key: old.Key}, r})
	h.Insert(r.Key, r.Value)
	if n > 0 {
		h.DeleteAfterCommit(old)
	}
}

func TestFullDiskKeepsConfirmedEventsAndNoDisplacedOnes(t *testing.T) {
	for seed := range uint64(40) {
		h := newHost()
		r := rand.New(rand.NewPCG(seed, 0))
		disk := &measuredDisk{Storage: &h.disk}
		confirmedKey := ""
		h.storage = disk
		for n := range 200 {
			switch r.IntN(40) {
			case 0:
				disk.Storage = &h.disk
			case 1, 2:
				disk.Storage = fullDisk{&h.disk}
			case 3:
				h.ScheduleRewrite(false)
			}
			h.displace(n)
			h.AfterCommit(func() { confirmedKey = eventNumber(n).Key })
			h.advance(time.Duration(r.IntN(3000))*time.Millisecond, r.IntN(3) == 0)
			if confirmedKey != "" && !slices.ContainsFunc(h.disk.Records(), func(r Record) bool {
				return r.Key >= confirmedKey
			}) {
				t.Fatalf("seed %d: %s is confirmed, but the disk has %v", seed, confirmedKey, h.disk.Records())
			}
		}
		disk.Storage = &h.disk
		h.advance(10*time.Second, false)
		if !h.stored() || disk.maxRecords > 3 { // the clock, an event and its predecessor
			t.Fatalf("seed %d: the largest write had %d records, and the disk has %v",
				seed, disk.maxRecords, h.disk.Records())
		}
	}
}

func TestFailedBatchDoesNotBlockItsDeletion(t *testing.T) {
	for _, isRewrite := range []bool{false, true} {
		h := newHost()
		h.storage = smallDisk{&h.disk}
		h.put("burst", "large")
		h.put("other", "1")
		if isRewrite {
			h.ScheduleRewrite(false)
		}
		h.advance(3*time.Second, false)
		if !h.Stats().Behind {
			t.Fatal("the disk has taken the batch")
		}
		h.put("burst", "")
		h.advance(5*time.Second, false)
		if !h.stored() || h.Stats().Behind {
			t.Errorf("rewrite %v: the disk has %v: %+v", isRewrite, h.disk.Records(), h.Stats())
		}
	}
}

func TestPendingChangesAreCoalescedAndBounded(t *testing.T) {
	h := newHost()
	large := strings.Repeat("x", 1<<20)
	h.put("first", "1")
	h.advance(time.Second, true)
	for range 1000 {
		h.put("same", large)
	}
	if got := h.Stats().PendingBytes; got > 2<<20 {
		t.Errorf("overwrites of one key take %d bytes", got)
	}
	for i := range 300 {
		h.put(fmt.Sprint(i), large)
		if h.Stats().PendingBytes > MaxPendingBytes {
			t.Fatal("the pending changes exceed their limit")
		}
	}
	h.advance(time.Second, false)
	if !h.stored() {
		t.Error("the disk has not caught up")
	}
}

func TestReleasedRecordOutlastsAShutdown(t *testing.T) {
	h := newHost()
	h.put("k", "v")
	h.advance(time.Second, false)
	h.DeleteAfterDelay("k")
	h.advance(3*time.Second, false)
	if h.Flush() != nil || !h.stored() {
		t.Errorf("the disk has %v", h.disk.Records())
	}
}

func TestSlowLoadIsNoLag(t *testing.T) {
	h := &host{now: 1}
	h.Writer = NewWriter(&h.disk, h)
	h.ScheduleCommit()
	h.now += int64(time.Minute)
	h.advance(time.Second, false)
	if h.Stats().Delays != 0 || !h.stored() {
		t.Errorf("after a slow load, the writer has %+v, want the commit stored and no delays", h.Stats())
	}
}

func FuzzParseTransfer(f *testing.F) {
	f.Add(EncodeBackupBody("c1", []Record{{Key: Key(KindRetained, "realm1", "t"), Value: "v"}, clock}))
	f.Fuzz(func(t *testing.T, b []byte) {
		cluster, records, err := ParseBackupBody(b)
		if err != nil {
			return
		}
		if c, again, err := ParseBackupBody(EncodeBackupBody(cluster, records)); err != nil || c != cluster ||
			!slices.Equal(again, records) {
			t.Errorf("%q does not survive encoding: %v", records, err)
		}
		for _, r := range records {
			if kind, realm, id := ParseKey(r.Key); kind != 0 && len(id) <= maxIDBytes && Key(kind, realm, id) != r.Key {
				t.Errorf("%q does not survive encoding", r.Key)
			}
			ParseTopicEvent(r.Value)
		}
	})
}

func TestAfterCommitStartsAtOnceAndSkipsTheRunningCommit(t *testing.T) {
	h := newHost()
	var called []string
	await := func(key string) {
		h.put(key, "value")
		h.AfterCommit(func() { called = append(called, key) })
	}
	await("a")
	if h.WakeAt() > h.now {
		t.Fatal("the commit is not due at once")
	}
	h.Tick(h.now)
	await("b")
	await("c")
	h.Tick(h.now)
	h.job()
	if !slices.Equal(called, []string{"a"}) {
		t.Fatalf("the first commit has confirmed %q", called)
	}
	h.Tick(h.now)
	h.job()
	if !slices.Equal(called, []string{"a", "b", "c"}) || !h.stored() || h.Stats().Commits != 2 {
		t.Fatalf("%d commits have confirmed %q", h.Stats().Commits, called)
	}
	h.put("d", "value")
	if h.WakeAt() != h.now+int64(CommitDelay) {
		t.Fatal("a change without a callback does not wait for CommitDelay")
	}
}

func TestAfterCommitOutlastsFailuresAndRewrites(t *testing.T) {
	for name, fail := range map[string]func(*host){
		"full":    func(h *host) { h.disk.Err = errors.New("full") },
		"damaged": func(h *host) { h.disk.Damaged = true },
		"rewrite": func(h *host) {
			h.disk.Err = errors.New("full")
			h.ScheduleRewrite(false)
		},
	} {
		h := newHost()
		calls := 0
		h.put("a", "value")
		h.AfterCommit(func() {
			calls++
			if !h.stored() {
				t.Errorf("%s: the callback precedes the commit", name)
			}
		})
		fail(h)
		h.advance(time.Second, false)
		h.disk.Err = nil
		h.advance(10*time.Second, false)
		if calls != 1 {
			t.Errorf("%s: the callback ran %d times", name, calls)
		}
	}
}

func TestFlushDiscardsCallbacks(t *testing.T) {
	h := newHost()
	for range 2 {
		h.AfterCommit(func() { t.Error("a callback ran after the cluster loop had stopped") })
		h.Tick(h.now)
	}
	if err := h.Flush(); err != nil {
		t.Fatal(err)
	}
}

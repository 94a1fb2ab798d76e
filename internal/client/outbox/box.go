package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"kleeblatt/internal/client"
)

const (
	defaultCapacityBytes = 256 << 20
	// recordOverheadBytes is what a record counts towards Options.MaxBytes in addition to its
	// value.
	recordOverheadBytes = 64
	// maxRecordBytes leaves space for the rest of the CALL within the largest message.
	maxRecordBytes = 15 << 20
)

// The errors of a Box, which transport/client/outbox documents.
var (
	ErrFull     = errors.New("the outbox is full")
	ErrNotFound = errors.New("the outbox has no failing or rejected record with this key")
	ErrClosed   = errors.New("the outbox is closed")
	ErrDamaged  = errors.New("the file is damaged")
	// ErrWrongUser also matches client.ErrUserChanged.
	ErrWrongUser error = wrongUserError{}
)

type wrongUserError struct{}

func (wrongUserError) Error() string { return "the outbox belongs to another user" }
func (wrongUserError) Unwrap() error { return client.ErrUserChanged }

// Options configures a Box.
type Options struct {
	Procedure string
	User      string // the authid under which records are sent; "" means anonymous sessions
	MaxBytes  int64  // 0 selects the default
	Ordered   bool
	OnError   func(error) // is called on the sender's goroutine
}

// Box is an open outbox.
type Box struct {
	client           *client.Client
	options          Options
	stop             context.CancelFunc
	goroutines       sync.WaitGroup
	senderWakeSignal chan struct{} // signals the sender that the state has changed
	nextCommit       commitQueue

	mu            sync.Mutex
	store         Store     // nil after Close
	nextSeq       uint64    // the Seq of the next new record
	unsentScanSeq uint64    // each record before this Seq has an entry, or has been deleted
	oldestScanSeq uint64    // no record before this Seq is pending
	oldestTime    time.Time // if not zero, the record at oldestScanSeq is pending and was stored at this time
	pendingCount  int       // the number of records that are neither rejected nor delivered
	failingCount  int
	rejectedCount int
	storedBytes   int64
	flushDone     chan struct{} // closed when pending falls to 0 or damageErr is set; nil unless Flush waits

	entriesByKey map[string]*recordState // by key
	dueEntries   []*recordState          // the entries that are sent as if they had not failed, sorted by seq
	outcomes     outcomes

	pacer            pacer
	lastCallQueued   chan struct{} // closed when the latest call has been queued or has failed; nil before the first
	userErr          error         // set while the session's user differs from Options.User
	storeErr         error         // set while the Store fails for the sender
	damageErr        error         // set once the Store has failed with ErrDamaged, from which it does not recover
	deliveryErr      error         // the latest failure of a call, until one succeeds
	reportedURI      string        // the URI of the last failure that was reported, until a call succeeds
	unreportedErrors []error       // the errors for Options.OnError
}

// recordState is the state of a record that has been sent or rejected.
type recordState struct {
	seq         uint64
	key         string
	bytes       int64
	callTimeout time.Duration
	failure     *Failure // the latest failure, or nil
	isRejected  bool
	isSettled   bool // it is rejected or delivered, so it is not pending
	failures    int  // selects the pacer's queue
	dueAt       time.Time
}

func chargedRecordBytes(r Record) int64 { return int64(len(r.Value)) + recordOverheadBytes }

// Open counts the records in store and starts to send them. If it succeeds, the Box closes store.
func Open(c *client.Client, store Store, o Options) (*Box, error) {
	o.MaxBytes = cmp.Or(o.MaxBytes, defaultCapacityBytes)
	b := &Box{
		client:           c,
		options:          o,
		senderWakeSignal: make(chan struct{}, 1),
		store:            store,
		entriesByKey:     map[string]*recordState{},
		pacer:            newPacer(c.Timers(), o.Ordered),
	}
	b.outcomes.failed = map[*recordState]bool{}
	var failures map[string]Failure
	if store, ok := store.(FailureStore); ok {
		var err error
		failures, err = store.Failures()
		if err != nil {
			return nil, err
		}
	}
	for {
		r, found, err := store.FirstAtOrAfter(b.nextSeq)
		if err != nil {
			return nil, err
		}
		if !found {
			break
		}
		b.nextSeq = r.Seq + 1
		b.storedBytes += chargedRecordBytes(r)
		if r.Failure != nil {
			b.addEntry(r)
			b.rejectedCount++
			continue
		}
		b.pendingCount++
		if failure, hasFailed := failures[r.Key]; hasFailed {
			b.addFailedEntry(r, failure)
		}
	}
	ctx, stop := context.WithCancel(c.Context())
	b.stop = stop
	b.goroutines.Go(func() { b.runSendLoop(ctx) })
	return b, nil
}

func (b *Box) addEntry(r Record) *recordState {
	e := &recordState{
		seq:         r.Seq,
		key:         r.Key,
		bytes:       chargedRecordBytes(r),
		callTimeout: b.client.Timers().OutboxRecordTimeout,
		failure:     r.Failure,
		isRejected:  r.Failure != nil,
		isSettled:   r.Failure != nil,
	}
	b.entriesByKey[e.key] = e
	return e
}

func (b *Box) addFailedEntry(r Record, failure Failure) {
	e := b.addEntry(r)
	b.setFailure(e, &failure)
	if b.options.Ordered {
		b.enqueueDue(e)
	} else {
		b.pacer.adopt(e)
	}
}

// setFailure sets or clears the failure of a pending record.
func (b *Box) setFailure(e *recordState, failure *Failure) {
	if e.failure != nil {
		b.failingCount--
	}
	e.failure = failure
	if failure != nil {
		b.failingCount++
	}
}

func (b *Box) wakeSender() {
	select {
	case b.senderWakeSignal <- struct{}{}:
	default:
	}
}

// Status describes the backlog of a Box.
type Status struct {
	Pending, Failing, Rejected int
	Bytes                      int64
	Oldest                     time.Time
	Err                        error
}

// Status returns the current backlog.
func (b *Box) Status() Status {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := Status{
		Pending:  b.pendingCount,
		Failing:  b.failingCount,
		Rejected: b.rejectedCount,
		Bytes:    b.storedBytes,
		Err:      ErrClosed,
	}
	if b.store == nil {
		return s
	}
	err := b.findOldest()
	s.Oldest = b.oldestTime
	s.Err = cmp.Or(err, b.damageErr, b.storeErr, b.client.Err(), b.userErr, b.deliveryErr)
	return s
}

// findOldest sets oldestTime, unless no record is pending. It passes each record only once.
func (b *Box) findOldest() error {
	for b.oldestTime.IsZero() && b.pendingCount > 0 {
		r, found, err := b.store.FirstAtOrAfter(b.oldestScanSeq)
		if err != nil || !found {
			return err
		}
		b.oldestScanSeq = r.Seq
		if e := b.entriesByKey[r.Key]; e != nil && e.isSettled {
			b.oldestScanSeq++
		} else {
			b.oldestTime = r.StoredAt
		}
	}
	return nil
}

// firstUnsent returns the oldest record that has no entry.
func (b *Box) firstUnsent() (Record, bool, error) {
	for b.unsentScanSeq < b.nextSeq {
		r, found, err := b.store.FirstAtOrAfter(b.unsentScanSeq)
		if err != nil || !found || r.Seq >= b.nextSeq { // a Put that failed can leave records from nextSeq on
			return Record{}, false, err
		}
		if b.entriesByKey[r.Key] == nil {
			return r, true, nil
		}
		b.unsentScanSeq = r.Seq + 1
	}
	return Record{}, false, nil
}

// loadRecord returns the stored record of an entry.
func (b *Box) loadRecord(e *recordState) (Record, error) {
	r, found, err := b.store.FirstAtOrAfter(e.seq)
	if err == nil && (!found || r.Key != e.key) {
		err = fmt.Errorf("the record %s has disappeared from the store", e.key)
	}
	return r, err
}

// List returns the rejected or else the failing records, oldest first, each with its latest
// failure.
func (b *Box) List(rejected bool) ([]Record, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.store == nil {
		return nil, ErrClosed
	}
	var records []Record
	for _, e := range b.entriesByKey {
		if e.failure == nil || e.isRejected != rejected {
			continue
		}
		r, err := b.loadRecord(e)
		if err != nil {
			return nil, err
		}
		r.Failure = e.failure
		records = append(records, r)
	}
	slices.SortFunc(records, func(x, y Record) int { return cmp.Compare(x.Seq, y.Seq) })
	return records, nil
}

// findFailed returns the entry of a failing or rejected record.
func (b *Box) findFailed(key string) (*recordState, error) {
	if b.store == nil {
		return nil, ErrClosed
	}
	if e := b.entriesByKey[key]; e != nil && e.failure != nil {
		return e, nil
	}
	return nil, fmt.Errorf("%w: %q", ErrNotFound, key)
}

// Retry sends a failing or rejected record again without a pause.
func (b *Box) Retry(key string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	e, err := b.findFailed(key)
	if err != nil {
		return err
	}
	if e.isRejected {
		if err := b.storeRejection(e, nil); err != nil {
			return err
		}
		delete(b.outcomes.failed, e)
		e.isRejected = false
		e.isSettled = false
		e.failure = nil
		e.failures = 0
		b.rejectedCount--
		b.pendingCount++
		b.oldestScanSeq = min(b.oldestScanSeq, e.seq)
		b.oldestTime = time.Time{}
		b.enqueueDue(e)
	} else if b.unqueue(e) { // otherwise it is in flight
		b.enqueueDue(e)
	}
	b.pacer.endPause()
	b.wakeSender()
	return nil
}

// Remove deletes a failing or rejected record.
func (b *Box) Remove(key string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	e, err := b.findFailed(key)
	if err != nil {
		return err
	}
	if err := b.store.Delete([]uint64{e.seq}); err != nil {
		return err
	}
	b.unqueue(e)
	if e.isRejected {
		b.rejectedCount--
	} else {
		b.setFailure(e, nil)
		b.settle(e)
	}
	b.dropEntry(e)
	b.wakeSender()
	return nil
}

func (b *Box) storeRejection(e *recordState, reason *Failure) error {
	r, err := b.loadRecord(e)
	if err != nil {
		return err
	}
	r.Failure = reason
	return b.store.Put(r)
}

func (b *Box) enqueueDue(e *recordState) {
	i, _ := slices.BinarySearchFunc(b.dueEntries, e.seq, func(o *recordState, seq uint64) int {
		return cmp.Compare(o.seq, seq)
	})
	b.dueEntries = slices.Insert(b.dueEntries, i, e)
}

// unqueue removes an entry from the lists of those that wait to be sent, and reports whether it was
// in one.
func (b *Box) unqueue(e *recordState) bool {
	return b.pacer.unschedule(e) || removeEntry(&b.dueEntries, e)
}

// dropEntry accounts for a record that has been deleted.
func (b *Box) dropEntry(e *recordState) {
	delete(b.entriesByKey, e.key)
	delete(b.outcomes.failed, e)
	b.storedBytes -= e.bytes
}

// settle accounts for a record that is no longer pending.
func (b *Box) settle(e *recordState) {
	e.isSettled = true
	if e.seq == b.oldestScanSeq {
		b.oldestTime = time.Time{}
	}
	b.pendingCount--
	if b.pendingCount == 0 {
		b.deliveryErr = nil
		b.wakeFlushWaiters()
	}
}

func (b *Box) wakeFlushWaiters() {
	if b.flushDone != nil {
		close(b.flushDone)
		b.flushDone = nil
	}
}

// recordDamage makes Flush fail if err means that the pending records can no longer be delivered.
func (b *Box) recordDamage(err error) {
	if errors.Is(err, ErrDamaged) {
		b.damageErr = err
		b.wakeFlushWaiters()
	}
}

// Flush waits until no record is pending, or the Store is damaged.
func (b *Box) Flush(ctx context.Context) error {
	b.mu.Lock()
	isEmpty := b.pendingCount == 0
	isClosed := b.store == nil
	if !isEmpty && b.flushDone == nil {
		b.flushDone = make(chan struct{})
	}
	emptied := b.flushDone
	damageErr := b.damageErr
	b.mu.Unlock()
	switch {
	case isEmpty:
		return nil
	case isClosed:
		return ErrClosed
	case damageErr != nil:
		return damageErr
	}

	stuck, endWait := b.client.BeginResponseWait()
	defer endWait()
	select {
	case <-emptied:
	case <-stuck:
		return client.ErrHandlerStuck
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-b.client.Done():
		return b.client.Err()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.store == nil && b.pendingCount > 0 {
		return ErrClosed
	}
	return b.damageErr
}

// Close cancels the calls in flight, whose records stay stored, and closes the Store.
func (b *Box) Close() error {
	b.stop()
	b.goroutines.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.store == nil {
		return nil
	}
	err := errors.Join(b.writeOutcomes(), b.store.Close())
	b.store = nil
	b.wakeFlushWaiters()
	return err
}

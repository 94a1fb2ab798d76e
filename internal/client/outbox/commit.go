package outbox

import (
	"cmp"
	"fmt"
	"runtime"
	"sync"
	"time"

	"kleeblatt/internal/client"
)

// newRecord is the record of a call of Send, and the outcome of that call.
type newRecord struct {
	Record
	err error
}

// commitQueue collects new records while the Store is busy. It has its own mutex, because Box.mu is
// held during a commit.
type commitQueue struct {
	mu        sync.Mutex
	records   []*newRecord
	committed chan struct{} // closed when records have their outcomes
}

// add appends a record. The caller that adds the first one must store all, and close committed.
func (q *commitQueue) add(r *newRecord) (committed chan struct{}, isFirst bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	isFirst = len(q.records) == 0
	if isFirst {
		q.committed = make(chan struct{})
	}
	q.records = append(q.records, r)
	return q.committed, isFirst
}

func (q *commitQueue) takeAll() []*newRecord {
	q.mu.Lock()
	defer q.mu.Unlock()

	records := q.records
	q.records = nil
	return records
}

// Send stores a record and returns its key. value is valid JSON.
func (b *Box) Send(value []byte) (key string, err error) {
	if len(value) > maxRecordBytes {
		return "", fmt.Errorf("%w: a record has %d bytes, and the limit is %d; split it",
			client.ErrTooLarge, len(value), maxRecordBytes)
	}

	r := &newRecord{Record: Record{Key: client.NewSecret(), Value: value}}
	committed, isFirst := b.nextCommit.add(r)
	if isFirst {
		runtime.Gosched() // lets the senders of the previous commit add their next records
		b.commitNewRecords()
		close(committed)
	}

	<-committed
	if r.err != nil {
		return "", r.err
	}
	return r.Key, nil
}

// commitNewRecords stores the queued records in one commit, and sets their outcomes.
func (b *Box) commitNewRecords() {
	b.mu.Lock()
	defer b.mu.Unlock()

	queued := b.nextCommit.takeAll()
	storedBytes := b.storedBytes
	var accepted []Record
	for _, r := range queued {
		r.err = b.checkCapacity(storedBytes, r.Record)
		if r.err == nil {
			r.Seq = b.nextSeq + uint64(len(accepted))
			r.StoredAt = time.Now()
			storedBytes += chargedRecordBytes(r.Record)
			accepted = append(accepted, r.Record)
		}
	}
	if len(accepted) == 0 {
		return
	}

	if err := b.store.Put(accepted...); err != nil {
		b.recordDamage(err)
		for _, r := range queued {
			r.err = cmp.Or(r.err, err)
		}
		return
	}

	b.nextSeq += uint64(len(accepted))
	b.pendingCount += len(accepted)
	b.storedBytes = storedBytes
	b.wakeSender()
}

// checkCapacity returns an error unless r can be added to records of the given size.
func (b *Box) checkCapacity(storedBytes int64, r Record) error {
	switch {
	case b.store == nil:
		return ErrClosed
	case storedBytes+chargedRecordBytes(r) > b.options.MaxBytes:
		return fmt.Errorf("%w: it holds %d of %d bytes, and the record needs %d; "+
			"wait for deliveries, remove rejected records, or raise MaxBytes",
			ErrFull, storedBytes, b.options.MaxBytes, chargedRecordBytes(r))
	}
	return nil
}

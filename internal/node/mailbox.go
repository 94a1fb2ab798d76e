package node

import (
	"sync"
	"sync/atomic"

	"kleeblatt/internal/route"
	"kleeblatt/internal/worker"
)

// mail is what one executor hands to another. Exactly one of batch, input, op, ask and do counts, by kind.
type mail struct {
	kind  mailKind
	from  uint8 // the worker that sent it
	batch *frameBatch
	input worker.Input
	op    route.Op
	ask   *route.Query
	token uint64
	do    func()
}

type mailKind uint8

const (
	mailFrames mailKind = iota + 1 // batch: frames for the worker; frameAddr.From is the node that they come from
	// batch: frames for other nodes (to the cluster loop only); frameAddr.To has the destinations
	mailForward
	mailInput   // input: one input for the worker
	mailPropose // op, token: a proposal of worker from (to the cluster loop only)
	mailSession // op: a session of worker from opens or is over (to the cluster loop only)
	mailAsk     // ask, token: a question of worker from (to the cluster loop only)
	mailDo      // do: run on the loop
)

// proposalBytes is what a waiting proposal counts for in addition to its URI: the mail, the worker's note
// of who waits, and the answer.
const proposalBytes = 512

// weight is what the mail counts for while it waits: what clients can make pile up. The others are few.
func (l *mail) weight() int64 {
	switch {
	case l.batch != nil:
		return int64(l.batch.Bytes())
	case l.kind == mailPropose, l.kind == mailSession, l.kind == mailAsk:
		return proposalBytes + int64(len(l.op.URI)+len(l.op.Element))
	}
	return 0
}

// mailbox is where other goroutines leave mail for an executor. Putting never blocks. The waiting bytes are
// counted, so a sender that fills the mailbox can stop reading its sources.
type mailbox struct {
	bytes atomic.Int64 // frames and proposals that wait

	mu    sync.Mutex
	mails []mail
}

// put adds the mail; the caller wakes the loop.
func (m *mailbox) put(l mail) {
	if n := l.weight(); n > 0 {
		m.bytes.Add(n)
	}
	m.mu.Lock()
	m.mails = append(m.mails, l)
	m.mu.Unlock()
}

// take swaps the waiting mail with the (emptied) slice that it is given.
func (m *mailbox) take(empty []mail) []mail {
	m.mu.Lock()
	got := m.mails
	m.mails = empty
	m.mu.Unlock()
	return got
}

// done returns the memory of a batch that has been read.
func (m *mailbox) done(pool *batchPool, b *frameBatch) {
	m.bytes.Add(-int64(b.Bytes()))
	pool.Put(b)
}

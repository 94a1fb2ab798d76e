package sidecar

import (
	"sync"
	"sync/atomic"
)

const (
	// maxBudgetBytes is the budget of a sidecar with much memory, or without a limit.
	maxBudgetBytes = 128 << 20
	// budgetDivisor is the ratio of the memory limit to the budget. The queues can exceed the budget
	// by overdraftFactor, and publications have a second copy while they are written.
	budgetDivisor = 8
	// overdraftFactor limits what the queues of programs that write without reading may take; see
	// loopHandler.mustPause.
	overdraftFactor = 3
)

// budgetFor returns the budget for a memory limit, which is 0 if there is none.
func budgetFor(memoryLimit int64) int64 {
	if memoryLimit <= 0 {
		return maxBudgetBytes
	}
	return min(memoryLimit/budgetDivisor, maxBudgetBytes)
}

// budget limits the memory of the queues of all programs. When it is full, the queues above an
// equal part of it stop growing. The others continue, so the total can reach twice the budget.
type budget struct {
	maxBytes   int64
	usedBytes  atomic.Int64
	shareCount atomic.Int64
}

func (b *budget) newShare() *share {
	b.shareCount.Add(1)
	return &share{budget: b}
}

func (b *budget) isOverdrawn() bool { return b.usedBytes.Load() >= overdraftFactor*b.maxBytes }

// share counts the messages of one program in one direction. It implements client.QueueShare.
type share struct {
	budget    *budget
	usedBytes atomic.Int64 // changed only with mu held

	mu       sync.Mutex
	onRelief func() // if set, it is called when the queue has shrunk so far that it may grow again
	isClosed bool
}

// Add records that the queue has grown, or with a negative number that it has shrunk.
func (s *share) Add(bytes int) {
	s.mu.Lock()
	wasExceeded := s.IsExceeded()
	if !s.isClosed {
		s.usedBytes.Add(int64(bytes))
		s.budget.usedBytes.Add(int64(bytes))
	}
	onRelief := s.onRelief
	s.mu.Unlock()

	if wasExceeded && !s.IsExceeded() && onRelief != nil {
		onRelief()
	}
}

// IsExceeded reports whether the queue's source must wait. An empty queue never waits.
func (s *share) IsExceeded() bool {
	b := s.budget
	return b.usedBytes.Load() >= b.maxBytes && s.usedBytes.Load()*b.shareCount.Load() > b.maxBytes
}

func (s *share) notifyOfRelief(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.onRelief = f
}

// close returns the share to the budget.
func (s *share) close() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.isClosed = true
	s.budget.usedBytes.Add(-s.usedBytes.Swap(0))
	s.budget.shareCount.Add(-1)
}

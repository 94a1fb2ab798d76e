package eventstore

// The stores of a node share its replay budget. Each owns an equal share, Config.MaxBytes, and
// borrows what the others leave unused, because all events of one publisher go to one store at its
// node and at each replica.
//
//   - A store within its share never evicts, whatever the others hold.
//   - A store beyond its share holds at most borrowFactor times the free budget, so it cannot grow
//     when nothing is free.
//   - The node therefore exceeds its budget only when a store fills its own share while that is
//     lent. That store then sends msgReturnBudget, and the borrowers start to evict in their next
//     loop iteration.

const (
	// borrowFactor gives a single busy store 8/9 of the budget. Several busy stores converge to
	// equal parts.
	borrowFactor = 8
	// A store updates the node's counter when its memory has changed by chargeStepBytes, or by
	// 1/chargeStepsPerShare of its share if that is less. An update per event would make the
	// workers contend for the counter.
	chargeStepBytes     = 16 << 10
	chargeStepsPerShare = 32
)

// MemoryCounter adds up the memory of all stores of a node. They call it concurrently.
type MemoryCounter interface {
	Add(bytes int)
	Used() int64
}

// budgetShare is one store's account of the node's replay budget.
type budgetShare struct {
	node                  MemoryCounter // nil if the store cannot borrow
	shareBytes, nodeBytes int
	stepBytes             int
	chargedBytes          int  // this store's part of the node's counter
	mustShrink            bool // the store may be over its limit, and the next tick has to evict
}

func newBudgetShare(c *Config) budgetShare {
	return budgetShare{
		node: c.NodeMemory, shareBytes: c.MaxBytes, nodeBytes: c.NodeMaxBytes,
		stepBytes: min(chargeStepBytes, c.MaxBytes/chargeStepsPerShare),
	}
}

// isExceeded reports whether a store that holds usedBytes has to evict.
func (b *budgetShare) isExceeded(usedBytes int) bool {
	return usedBytes > b.shareBytes && (b.node == nil || int64(usedBytes) > borrowFactor*b.freeBytes(usedBytes))
}

// hasCapacityFor reports whether the store could hold a frame if the node buffered nothing else.
func (b *budgetShare) hasCapacityFor(frameBytes int) bool {
	mayBorrow := b.node != nil && frameBytes <= b.nodeBytes/(borrowFactor+1)*borrowFactor
	return frameBytes <= maxFrameBytes && (frameBytes <= b.shareBytes || mayBorrow)
}

// freeBytes returns the unused part of the node's budget, which is negative if the node holds too
// much.
func (b *budgetShare) freeBytes(usedBytes int) int64 {
	usedByOthers := b.node.Used() - int64(b.chargedBytes)
	return int64(b.nodeBytes-usedBytes) - usedByOthers
}

func (b *budgetShare) isChargeDue(usedBytes int) bool {
	return max(usedBytes-b.chargedBytes, b.chargedBytes-usedBytes) > b.stepBytes
}

// charge updates the node's counter, and reports whether this store has grown while the node is
// over its budget.
func (b *budgetShare) charge(usedBytes int) (needsShareBack bool) {
	growth := usedBytes - b.chargedBytes
	b.chargedBytes = usedBytes
	if b.node == nil || growth == 0 {
		return false
	}

	b.node.Add(growth)
	return growth > 0 && b.freeBytes(usedBytes) < 0
}

// chargeNode reports the store's memory to the node, and asks the other workers for its share if
// they have borrowed it.
func (s *Store) chargeNode() {
	if s.budget.charge(s.bufferedBytes()) {
		s.beginMessage(msgReturnBudget, AllWorkers)
		s.host.Send(Address{Worker: AllWorkers}, s.requestLane(), s.encoder.buf)
	}
}

// scheduleShrinking makes the next tick evict if the store is over its limit.
func (s *Store) scheduleShrinking() {
	if !s.budget.mustShrink && s.budget.isExceeded(s.bufferedBytes()) {
		s.budget.mustShrink = true
		s.stats.Trimmed++
		s.requestTickAt(s.now)
	}
}

// shrink returns borrowed memory. That can be most of the node's budget, so one tick evicts only a
// bounded number of records.
func (s *Store) shrink() {
	for n := 0; n+maxEvictionRun <= maxExpirationsPerTick && s.budget.isExceeded(s.bufferedBytes()); {
		n += s.evictFromLargest()
	}

	s.chargeNode()
	s.budget.mustShrink = s.budget.isExceeded(s.bufferedBytes())
	if s.budget.mustShrink {
		s.requestTickAt(s.now + millisecond)
	}
}

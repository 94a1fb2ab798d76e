package transport

import (
	"container/heap"
	"sync"
	"sync/atomic"

	"kleeblatt/internal/base/reserve"
)

// Owners is an optional interface of a [Handler] that reports the realm and user to which a
// connection's memory is charged. Without it, all clients count as anonymous sessions of one realm.
type Owners interface {
	// Owner returns the owner of the memory of c, or the zero value if the client has not logged
	// in. It may be called from within the methods of Loop, and must not call them.
	Owner(c ConnID) reserve.Owner
}

func (l *loop) ownerOf(c *conn) reserve.Owner {
	if l.optionalHandlers.owners == nil {
		return reserve.Owner{}
	}
	return l.optionalHandlers.owners.Owner(c.id())
}

// hasLoggedInSince reports whether the client of c has logged in since its ledger entry was added.
// The entry is nil for a link.
func (l *loop) hasLoggedInSince(c *conn, entry *ledgerNode) bool {
	return entry != nil && entry.realm().name == "" && l.ownerOf(c).Realm != ""
}

// maxSpareLedgerNodes is how many unused ledgerNode structs a memoryLedger stores for reuse.
const maxSpareLedgerNodes = 1024

// memoryLedger tracks how much of one memory budget each realm, user and connection uses, across
// all loops. It is a tree of realms, their users and each user's connections, with every level
// ranked by size. The anonymous sessions of a realm count as one user. The zero value is empty and
// usable.
type memoryLedger struct {
	totalBytes atomic.Int64 // the bytes charged to all realms together

	mu         sync.Mutex
	root       ledgerNode
	spareNodes []*ledgerNode
}

// ledgerNode is a node in the tree of a memoryLedger: a realm, a user or a connection. Only
// connections that hold memory have one. memoryLedger.mu guards all fields, but the connection's
// loop may read the connection's bytes, the parent pointers and the parents' names without it.
type ledgerNode struct {
	bytes         int64
	parent        *ledgerNode
	indexInParent int // the position of this node in parent.children

	// These fields are set for a realm or user.
	name           string
	children       ledgerNodeMaxHeap
	childrenByName map[string]*ledgerNode

	// These fields are set for a connection.
	loop *loop
	conn ConnID
}

// realm returns the realm's node for a connection's node n, or nil if n is nil.
func (n *ledgerNode) realm() *ledgerNode {
	if n == nil {
		return nil
	}
	return n.parent.parent
}

// addConn adds a connection to the memoryLedger, with nothing charged yet, and returns its
// ledgerNode.
func (m *memoryLedger) addConn(l *loop, c *conn) *ledgerNode {
	owner := l.ownerOf(c)

	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.addChild(m.getOrAddChild(m.getOrAddChild(&m.root, owner.Realm), owner.User))
	h.loop = l
	h.conn = c.id()
	return h
}

// getOrAddChild returns the named child of parent, and adds it if there is none.
func (m *memoryLedger) getOrAddChild(parent *ledgerNode, name string) *ledgerNode {
	h := parent.childrenByName[name]
	if h == nil {
		h = m.addChild(parent)
		h.name = name
		if parent.childrenByName == nil {
			parent.childrenByName = map[string]*ledgerNode{}
		}
		parent.childrenByName[name] = h
	}
	return h
}

func (m *memoryLedger) addChild(parent *ledgerNode) *ledgerNode {
	h := takeSpare(&m.spareNodes)
	h.parent = parent
	heap.Push(&parent.children, h)
	return h
}

// removeConn removes a connection whose charges have all been returned.
func (m *memoryLedger) removeConn(h *ledgerNode) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for h != &m.root && len(h.children) == 0 {
		parent := h.parent
		heap.Remove(&parent.children, h.indexInParent)
		delete(parent.childrenByName, h.name)
		if len(m.spareNodes) < maxSpareLedgerNodes && cap(h.children) <= 8 {
			*h = ledgerNode{children: h.children, childrenByName: h.childrenByName}
			m.spareNodes = append(m.spareNodes, h)
		}
		h = parent
	}
}

// moveConn moves the charges of c from its entry h to its current owner, and returns the new entry.
// The parameter memory is what the realm is charged for c, in bytes.
func (m *memoryLedger) moveConn(l *loop, c *conn, h *ledgerNode, memory int64) *ledgerNode {
	weight := h.bytes
	m.charge(h, -weight, -memory)
	m.removeConn(h)

	h = m.addConn(l, c)
	m.charge(h, weight, memory)
	return h
}

// charge adds weight to the connection h and its user, and adds the parameter memory to its realm
// and the total. Both are in bytes. They differ when connections share a buffer, which counts for
// each of the connections but only once for their realm.
func (m *memoryLedger) charge(h *ledgerNode, weight, memory int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	h.addWeight(weight)
	h.parent.addWeight(weight)
	h.realm().addWeight(memory)
	m.totalBytes.Add(memory)
}

func (n *ledgerNode) addWeight(bytes int64) {
	n.bytes += bytes
	heap.Fix(&n.parent.children, n.indexInParent)
}

// connToEvict returns the connection to close when the budget is exceeded: the largest one of the
// largest user of the largest realm. The loop is nil if there is none.
//
// The parameter growing is a connection of the calling loop, or nil. It is chosen instead of a
// connection on another loop if it has the same user and is at least half as large, because the
// caller can close it without waiting.
func (m *memoryLedger) connToEvict(growing *ledgerNode) (*loop, ConnID) {
	m.mu.Lock()
	defer m.mu.Unlock()

	h := &m.root
	for len(h.children) > 0 {
		h = h.children[0]
	}

	if growing != nil && growing.parent == h.parent && growing.loop != h.loop && 2*growing.bytes >= h.bytes {
		h = growing
	}
	return h.loop, h.conn
}

// exceedsFairShare reports whether the connection's realm or user holds too much to use the
// reserve, which is the last part of the budget (see internal/base/reserve). The parameters give
// the budget's used bytes and its size. The result is false for a realm that holds less than half
// as much as the largest realm, because the largest is evicted first.
func (m *memoryLedger) exceedsFairShare(h *ledgerNode, used, limit int64) bool {
	rule := reserve.Rule{Limit: limit, UserWeight: reserve.SlotPoolUserWeight}
	if h == nil || !rule.NeedsReserve(used, 0) {
		return false
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	q := reserve.Request{Realm: h.realm().bytes, HeldByUser: h.parent.bytes}
	if h.parent.name == "" {
		q.HeldByUser = h.bytes
	}
	return 2*q.Realm >= m.root.children[0].bytes && !rule.Admits(used, q)
}

// ledgerNodeMaxHeap implements heap.Interface.
type ledgerNodeMaxHeap []*ledgerNode

func (l ledgerNodeMaxHeap) Len() int           { return len(l) }
func (l ledgerNodeMaxHeap) Less(i, j int) bool { return l[i].bytes > l[j].bytes }

func (l ledgerNodeMaxHeap) Swap(i, j int) {
	l[i], l[j] = l[j], l[i]
	l[i].indexInParent = i
	l[j].indexInParent = j
}

func (l *ledgerNodeMaxHeap) Push(x any) {
	h := x.(*ledgerNode)
	h.indexInParent = len(*l)
	*l = append(*l, h)
}

func (l *ledgerNodeMaxHeap) Pop() any {
	last := len(*l) - 1
	h := (*l)[last]
	(*l)[last] = nil
	*l = (*l)[:last]
	return h
}

// requestBudgetCheck makes l enforce the input and outbox budgets. Another loop calls it when l
// owns the connection that must be closed. It may be called from any goroutine.
func (l *loop) requestBudgetCheck() {
	if !l.inbox.budgetCheckQueued.Swap(true) {
		l.postCommand(loopCommand{kind: cmdCheckBudgets})
	}
}

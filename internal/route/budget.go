package route

import (
	"sync/atomic"

	"kleeblatt/internal/base/reserve"
)

// Budget bounds the memory of one kind of replicated state on a node. It counts the state of all
// nodes, because every node holds a copy, but each node refuses only the additions of its own
// clients. Any goroutine may use it. The zero Budget has no limit.
type Budget struct{ limit, used atomic.Int64 }

// SetLimit sets the limit in bytes; 0 means none.
func (b *Budget) SetLimit(bytes int64) { b.limit.Store(bytes) }

// Limit returns the limit in bytes.
func (b *Budget) Limit() int64 { return b.limit.Load() }

// Used returns the bytes in use. It can exceed the limit after a partition has healed.
func (b *Budget) Used() int64 { return b.used.Load() }

// Add records bytes as used, or releases them if negative.
func (b *Budget) Add(bytes int) { b.used.Add(int64(bytes)) }

// Admits reports whether the budget has capacity for the requested bytes, given how much the
// requesting realm and user already hold.
func (b *Budget) Admits(q reserve.Request) bool { return b.reserveRule().Admits(b.Used(), q) }

// NeedsReserve reports whether adding this many bytes would use the budget's reserve. The reserve
// is the last part of the budget, and only realms and users with low usage may use it. If the
// result is false, Admits accepts any request of this size.
func (b *Budget) NeedsReserve(bytes int) bool {
	return b.reserveRule().NeedsReserve(b.Used(), int64(bytes))
}

func (b *Budget) reserveRule() reserve.Rule {
	return reserve.Rule{Limit: b.Limit(), UserWeight: reserve.BytePoolUserWeight}
}

// ChargeTables adds bytes to the memory accounted to the routing tables and to a realm, or
// subtracts them if negative. The realm may be nil if the node could not open it. A realm is not
// freed while it has bytes charged to it.
func (r *Realms) ChargeTables(realm *Realm, bytes int) {
	r.Tables.Add(bytes)
	if realm != nil {
		realm.tableBytes.Add(int64(bytes))
	}
}

// ChargeTablesByName is ChargeTables for a realm that may not be open yet. Only the cluster loop
// may call it.
func (r *Realms) ChargeTablesByName(realm string, bytes int) { r.ChargeTables(r.Open(realm), bytes) }

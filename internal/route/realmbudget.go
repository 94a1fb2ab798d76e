package route

import (
	"maps"
	"strings"
	"sync/atomic"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route/topics"
)

// acceptedDataMarginDivisor is the part of a RealmBudget that FitsAccepted adds to its limit.
const acceptedDataMarginDivisor = 16

// RealmBudget is a memory budget that is charged to realms by name, so they need not be open. Only
// the cluster loop may charge it, and any event loop may read it.
type RealmBudget struct {
	total Budget
	// heldByRealm has an entry for each realm that holds something. The maps are immutable, and a
	// new realm copies only one of them.
	heldByRealm [realmNameShardCount]atomic.Pointer[map[string]*atomic.Int64]
}

// SetLimit sets the limit in bytes; 0 means none.
func (b *RealmBudget) SetLimit(bytes int64) { b.total.SetLimit(bytes) }

// Limit returns the limit in bytes.
func (b *RealmBudget) Limit() int64 { return b.total.Limit() }

// Used returns the bytes that all realms hold. They can exceed the limit, because Charge never
// fails.
func (b *RealmBudget) Used() int64 { return b.total.Used() }

// Total returns the budget as a whole, for reading only.
func (b *RealmBudget) Total() *Budget { return &b.total }

// Fits reports whether the reserve rule lets the owner's realm take this many more bytes.
func (b *RealmBudget) Fits(o reserve.Owner, bytes int) bool { return b.fitsWithin(b.Limit(), o, bytes) }

// FitsAccepted is like Fits for data that some node has already accepted from a client. It applies
// a slightly higher limit, so that equally full nodes refuse the client and not each other.
func (b *RealmBudget) FitsAccepted(o reserve.Owner, bytes int) bool {
	return b.fitsWithin(b.Limit()+b.Limit()/acceptedDataMarginDivisor, o, bytes)
}

func (b *RealmBudget) fitsWithin(limit int64, o reserve.Owner, bytes int) bool {
	rule := reserve.Rule{Limit: limit}
	if !rule.NeedsReserve(b.Used(), int64(bytes)) {
		return true
	}

	q := reserve.Request{Amount: int64(bytes), RealmOnly: true, Templated: o.RealmFromTemplate}
	if _, realms := b.shardOf(o.Realm); realms[o.Realm] != nil {
		q.Realm = realms[o.Realm].Load()
	}
	return rule.Admits(b.Used(), q)
}

// Charge adds bytes to the usage of a realm, or subtracts them if negative.
func (b *RealmBudget) Charge(realm string, bytes int) {
	if bytes == 0 {
		return
	}

	b.total.Add(bytes)
	shard, realms := b.shardOf(realm)
	held := realms[realm]
	if held != nil && held.Add(int64(bytes)) != 0 {
		return
	}

	changed := make(map[string]*atomic.Int64, len(realms)+1)
	maps.Copy(changed, realms)
	if held == nil {
		held = new(atomic.Int64)
		held.Store(int64(bytes))
		changed[strings.Clone(realm)] = held
	} else {
		delete(changed, realm)
	}
	shard.Store(&changed)
}

func (b *RealmBudget) shardOf(
	realm string,
) (shard *atomic.Pointer[map[string]*atomic.Int64], realms map[string]*atomic.Int64) {
	shard = &b.heldByRealm[topics.Hash(realm)%realmNameShardCount]
	if p := shard.Load(); p != nil {
		realms = *p
	}
	return shard, realms
}

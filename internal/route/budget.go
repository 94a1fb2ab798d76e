package route

import "sync/atomic"

// The divisions of a Budget. Each is the denominator of a fraction.
const (
	// reserveShare is the part of a budget that only sessions with little in it may use.
	reserveShare = 4
	// sessionShare defines "little" relative to what is free. The allowance shrinks as the reserve fills, so it takes
	// hundreds of sessions to exhaust it.
	sessionShare = 128
	// configuredShare is closed to templated realms, because a client can create any number of them.
	configuredShare = 16
	// smallRealmShare is closed to realms that hold more than largeRealmShare.
	smallRealmShare = 64
	largeRealmShare = 8
	// lastingShare is closed to entries that outlive their session, see Request.Lingers.
	lastingShare = 8
)

// Budget bounds the memory of one kind of replicated state on a node. It counts the state of all nodes, because every
// node holds a copy, and it is enforced where the state originates. Any goroutine may use it. The zero Budget has no
// limit.
type Budget struct{ limit, used atomic.Int64 }

// Request is a request for more bytes of a Budget.
type Request struct {
	Bytes          int
	Session, Realm int  // the bytes that they hold already
	Templated      bool // the realm was created from a template
	Lingers        bool // the bytes stay in use for a while after the session has released them
}

// SetLimit sets the limit in bytes; 0 means none.
func (b *Budget) SetLimit(bytes int64) { b.limit.Store(bytes) }

// Limit returns the limit in bytes.
func (b *Budget) Limit() int64 { return b.limit.Load() }

// Used returns the bytes in use. It can exceed the limit after a partition has healed.
func (b *Budget) Used() int64 { return b.used.Load() }

// Add records bytes as used, or releases them if negative.
func (b *Budget) Add(bytes int) { b.used.Add(int64(bytes)) }

// Admits reports whether the request fits.
func (b *Budget) Admits(r Request) bool {
	if !b.NeedsReserve(r.Bytes) {
		return true
	}
	limit := b.Limit()
	free := limit - b.Used()
	if r.Templated {
		free -= limit / configuredShare
	}
	if int64(r.Realm) > limit/largeRealmShare {
		free -= limit / smallRealmShare
	}
	if r.Lingers {
		free -= limit / lastingShare
	}
	return int64(r.Session+r.Bytes) <= free/sessionShare
}

// NeedsReserve reports whether the bytes would reach into the reserve. If not, Admits accepts any request for them.
func (b *Budget) NeedsReserve(bytes int) bool {
	limit := b.Limit()
	return limit > 0 && b.Used()+int64(bytes) > limit-limit/reserveShare
}

package worker

import (
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
)

const (
	// maxCallouts limits how many sessions of a worker may wait for an authenticator, an authorizer
	// or a token issuer's keys. Realms and users with few waiting sessions may also use a reserve
	// on top of this limit.
	maxCallouts = 4096
	// maxSuspendedMessageBytes limits the total size of the stored messages of suspended sessions,
	// not counting the pool's reserve. A few messages of the maximum size fit.
	maxSuspendedMessageBytes = 64 << 20
	// loginShareDivisor limits logins to a fraction of maxCallouts and maxSuspendedMessageBytes, so
	// that unauthenticated clients leave the rest to open sessions.
	loginShareDivisor = 2
)

const calloutsFullText = "too many requests on this node are waiting for an authenticator, an authorizer " +
	"or an issuer's keys (pending authentication requests); try again later"

// calloutPools limits the number of a worker's suspended sessions and the size of their stored
// messages. Every suspension is charged to the field all. A suspended login is also charged to the
// field logins, which has lower limits.
type calloutPools struct{ allCallouts, loginCallouts countAndBytesPools }

type countAndBytesPools struct{ count, bytes reserve.Pool }

func newCountAndBytesPools(count, bytes int64) countAndBytesPools {
	return countAndBytesPools{
		count: reserve.NewSlotPool(count),
		// Few sessions wait at a time, so each may have a large message.
		bytes: reserve.NewSlotPool(bytes),
	}
}

// newCalloutPools returns the callout pools of a worker. On a node with little memory, the limit
// for stored messages shrinks with session.Limits.QueueBytes, but not below the maximum message
// size.
func newCalloutPools(l *session.Limits) calloutPools {
	bytes := int64(max(l.QueueSize(maxSuspendedMessageBytes), l.MessageBytes))
	return calloutPools{
		allCallouts:   newCountAndBytesPools(maxCallouts, bytes),
		loginCallouts: newCountAndBytesPools(maxCallouts/loginShareDivisor, bytes/loginShareDivisor),
	}
}

func (p *countAndBytesPools) fits(o reserve.Owner, count, bytes int) bool {
	return (count == 0 || p.count.Fits(o, int64(count))) && p.bytes.Fits(o, int64(bytes))
}

func (p *countAndBytesPools) charge(o reserve.Owner, count, bytes int) {
	p.count.Charge(o, int64(count))
	p.bytes.Charge(o, int64(bytes))
}

// fits reports whether the realm and user of the suspended session x may add the given number of
// suspensions and bytes to the pools.
func (p *calloutPools) fits(x *suspendedSession, count, bytes int) bool {
	return p.allCallouts.fits(x.chargedTo, count, bytes) &&
		(!x.isLogin || p.loginCallouts.fits(x.chargedTo, count, bytes))
}

// charge adds a number of suspensions and bytes to the usage of x and of the pools. Negative values
// release them.
func (p *calloutPools) charge(x *suspendedSession, count, bytes int) {
	if count == 0 && bytes == 0 {
		return
	}
	x.chargedCallouts += count
	x.chargedBytes += bytes
	p.allCallouts.charge(x.chargedTo, count, bytes)
	if x.isLogin {
		p.loginCallouts.charge(x.chargedTo, count, bytes)
	}
}

// admit counts a suspension against the limit of callouts, if the pools have capacity for it and
// for a message of the given size. Otherwise it counts a refusal and returns false.
func (s *calloutState) admit(x *suspendedSession, bytes int) bool {
	if !s.pools.fits(x, 1, bytes) {
		s.stats.Limited[route.LimitCallouts]++
		return false
	}
	s.pools.charge(x, 1, 0)
	return true
}

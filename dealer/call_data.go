package dealer

import (
	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
)

// A worker stores the data of calls for three purposes: to continue progressive calls
// (call_progressive.go), to reroute calls (call_reroute.go), and to queue calls for a callee that
// has not received REGISTERED yet (call_early.go). Each purpose has a memory pool, which accounts
// the bytes to the caller's realm and user.

const (
	// maxCallDataBytes is the size of each pool of stored call data. Each pool has extra space
	// beyond this, which only users that hold little of the pool may use.
	maxCallDataBytes = 32 << 20
	// callDataUserWeight controls how strongly a pool of stored call data limits a user that
	// already holds much of it (reserve.Rule.UserWeight). The weight is low, so that one user can
	// take more of a nearly full pool, because one ordinary call can have megabytes.
	callDataUserWeight = 2
	// maxUnchargedRerouteBytes is how many bytes of calls a worker stores for rerouting before it
	// starts to charge them to a pool. Most calls therefore need no accounting.
	maxUnchargedRerouteBytes = 4 << 20
)

// callDataPools holds the pools that limit a worker's stored call data, and records which calls are
// charged to them.
type callDataPools struct {
	progressiveCallPool, reroutePool, earlyCallPool reserve.Pool

	earlyCalls     callsAwaitingRegistered
	rerouteCharges map[*inflight.Invocation]callMemoryCharge
	// releases an invocation's charge; package dealer calls it only while rerouteCharges is not
	// empty
	releaseRerouteCharge func(*inflight.Invocation)

	httpCalls httpCalls
}

type callMemoryCharge struct {
	chargedTo reserve.Owner
	bytes     int64
}

func (d *callDataPools) init(invocations *inflight.Invocations, limits *session.Limits) {
	bytes := int64(limits.QueueSize(maxCallDataBytes))
	rule := reserve.Rule{Limit: reserve.CapacityWithReserve(bytes), UserWeight: callDataUserWeight}
	d.progressiveCallPool.Rule = rule
	d.reroutePool.Rule = rule
	d.earlyCallPool.Rule = rule

	d.rerouteCharges = map[*inflight.Invocation]callMemoryCharge{}
	d.releaseRerouteCharge = func(v *inflight.Invocation) {
		if c, ok := d.rerouteCharges[v]; ok {
			d.reroutePool.Release(c.chargedTo, c.bytes)
			delete(d.rerouteCharges, v)
		}
		if len(d.rerouteCharges) == 0 {
			invocations.WatchNotes(nil)
		}
	}
}

// chargeCallData charges bytes of stored call data to an owner in pool p. If they do not fit, it
// counts a refusal and returns false.
func (d *Dealer) chargeCallData(p *reserve.Pool, o reserve.Owner, bytes int) bool {
	if !p.Take(o, int64(bytes)) {
		d.core.Stats.Limited[route.LimitCallData]++
		return false
	}
	return true
}

// callerPoolOwner returns the realm and user to which the stored data of the call in f is charged.
// slot is the callee's slot. A frame does not show whether its caller is anonymous, so each authid
// counts as a separate user.
func (d *Dealer) callerPoolOwner(slot uint32, f *wire.Frame) reserve.Owner {
	o := d.core.Sessions.BySlot[slot].Realm.PoolOwner()
	o.User = string(f.From.AuthID)
	return o
}

// chargeFrameForReroute charges the frame that is stored with an invocation to the pool for
// rerouting, and reports whether the frame fits. The charge lasts until package dealer frees the
// frame.
func (d *Dealer) chargeFrameForReroute(v *inflight.Invocation, f *wire.Frame, bytes int) bool {
	pools := &d.callData
	owner := d.callerPoolOwner(uint32(v.Callee), f)
	if !d.chargeCallData(&pools.reroutePool, owner, bytes) {
		return false
	}

	if len(pools.rerouteCharges) == 0 {
		d.openInvocations.WatchNotes(pools.releaseRerouteCharge)
	}
	pools.rerouteCharges[v] = callMemoryCharge{owner, int64(bytes)}
	return true
}

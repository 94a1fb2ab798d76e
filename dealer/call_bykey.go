package dealer

import (
	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A call with a routing key (options.rkey) goes to the callee that owns the key, and to no other
// while that callee is registered.

// parseShardOption returns the hash of the shard name in options.x_shard, or 0 if the option is
// absent. ok is false if the shard name is empty.
func parseShardOption(o *codec.Options) (hash uint64, ok bool) {
	if o.Has&codec.OptShard == 0 {
		return 0, true
	}
	return max(topics.Hash(wamp.UnsafeString(o.Shard)), 1), len(o.Shard) > 0
}

// pickCalleeByKey returns the callee that owns a call's routing key. If that callee cannot take the
// call, pickCalleeByKey ends the call and returns nil. reason is why the previous callee refused
// the call. A callee that has left no longer owns keys, even if this node's table still lists it.
func (d *Dealer) pickCalleeByKey(
	c *inflight.Call,
	r *procedures.Registration,
	f *wire.Frame,
	reason uint8,
) *procedures.Callee {
	var owner *procedures.Callee
	if reason == wire.RefusedCalleeGone && mayTryAnotherCallee(f) {
		d.picker.triedCallees = f.Tried
		d.picker.nextTriedIndex = 0
		owner = r.PickByKey(c.Key, d.picker.untriedCalleeFilter)
	}

	switch {
	case reason != wire.RefusedCalleeGone:
		d.core.Stats.Failed[session.FailedBusy]++
		text := d.core.TextWithQuotedName(session.ErrorPrefixByMessageType[wamp.Call], f.URI, ": ",
			"the callee that owns this rkey is busy, or its node is shutting down; try again later")
		d.endCallWithError(c, wamp.ErrUnavailable, text)
	case owner == nil:
		d.failWithoutCallee(c, f, reason)
	case !d.core.Peers.IsReachable(owner.Node) && !c.HasFallback:
		d.core.Stats.Failed[session.FailedNodeLost]++
		text := d.core.TextWithQuotedName(session.ErrorPrefixByMessageType[wamp.Call], f.URI, ": ",
			"the callee that owns this rkey is on an unreachable node, so the call was not sent; try again later")
		d.endCallWithError(c, wamp.ErrUnavailable, text)
	default:
		return owner
	}
	return nil
}

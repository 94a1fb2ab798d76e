package procedures

import "cmp"

// PickByKey returns the callee that receives the calls with a routing key. It uses rendezvous
// hashing of the key and each callee's Shard or, if that is 0, its Session. The result does not
// depend on the node or on the invocation policy, and when a callee leaves, only its keys move. Of
// several callees with the same Shard, the one that registered last receives the calls.
//
// If usable is not nil, PickByKey ignores the callees that it rejects, and returns nil if none is
// left. The result belongs to the Registration. PickByKey does not allocate and is safe for
// concurrent use.
func (r *Registration) PickByKey(key uint64, usable func(*Callee) bool) (owner *Callee) {
	if r == nil {
		return nil
	}

	var best uint64
	for i := range r.Called() {
		c := &r.Callees[i]
		score := scrambleRoutingKey(key ^ scrambleRoutingKey(cmp.Or(c.Shard, c.Session)))
		if score >= best && (usable == nil || usable(c)) {
			owner = c
			best = score
		}
	}
	return owner
}

// scrambleRoutingKey scrambles the bits of h with the finalizer of splitmix64. It must never
// change, because nodes of different versions have to choose the same callee for a key.
func scrambleRoutingKey(h uint64) uint64 {
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}

package dealer

import "cmp"

// PickByKey returns the callee that owns a key, by rendezvous hashing of the key and each callee's name: its Shard, or else
// its Session. The result does not depend on the node or on the invocation policy, and when a callee leaves, only its keys
// move. Of several callees with the same name, the one that registered last owns the keys.
//
// If usable is not nil, PickByKey ignores the callees that it rejects, and returns nil if none is left. The result belongs
// to the Registration. PickByKey does not allocate and is safe for concurrent use.
func (r *Registration) PickByKey(key uint64, usable func(*Callee) bool) (owner *Callee) {
	if r == nil {
		return nil
	}
	var best uint64
	for i := range r.Called() {
		c := &r.Callees[i]
		if score := mixKey(key ^ mixKey(cmp.Or(c.Shard, c.Session))); score >= best && (usable == nil || usable(c)) {
			owner, best = c, score
		}
	}
	return owner
}

// mixKey is the finalizer of splitmix64. It must never change, because nodes of different versions have to agree.
func mixKey(h uint64) uint64 {
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}

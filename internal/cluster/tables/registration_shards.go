package tables

import "kleeblatt/internal/route/wire"

// The format of a registration's element cannot change, so the x_shard option is replicated as a
// separate wire.Shard element. That element is sent before the registration, and its hash is copied
// into procedures.Callee.Shard.

// replicateShardHash records and replicates the x_shard hash of a local session's registration. A
// hash of 0 removes it.
func (t *Tables) replicateShardHash(k tableKey, session, shard uint64, out []Effect) []Effect {
	key := calleeKey{k, 0, session}
	old := t.shardHashByCallee[key]
	if old == shard {
		return out
	}

	e := wire.Element{Realm: t.realms.At(k.realmIndex).Name, Match: k.match, URI: k.uri, Session: session}
	e.ShardNameHash = old
	if old != 0 {
		delete(t.shardHashByCallee, key)
		out = append(out, proposeElement(false, wire.Shard, e))
	}

	e.ShardNameHash = shard
	if shard != 0 {
		t.shardHashByCallee[key] = shard
		out = append(out, proposeElement(true, wire.Shard, e))
	}

	return out
}

// addShardHash records the x_shard hash of another node's callee, whose registration may have
// arrived already.
func (t *Tables) addShardHash(key calleeKey, shard uint64) {
	t.shardHashByCallee[key] = shard
	r := t.registration(key.key)
	if c := r.Callee(uint8(key.node), key.session); c != nil && c.Shard != shard {
		updatedCallee := *c
		updatedCallee.Shard = shard
		s := &t.draftSnapshots[key.key.realmIndex]
		s.Dealer = s.Dealer.WithCallee(r.Key, r.KeyID, c.Invoke, updatedCallee)
		t.registrationChanged(key.key, r.KeyID)
	}
}

// removeShardHash undoes addShardHash. procedures.Callee.Shard stays set until the registration is
// removed too, so that the callee does not receive the calls of other shards in between.
func (t *Tables) removeShardHash(key calleeKey, shard uint64) {
	if t.shardHashByCallee[key] == shard {
		delete(t.shardHashByCallee, key)
	}
}

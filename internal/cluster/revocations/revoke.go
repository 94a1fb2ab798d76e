package revocations

import (
	"encoding/binary"
	"errors"
	"slices"

	"kleeblatt/internal/auth/revocation"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/wire"
)

// pushResponseBytes is the size of the response to wire.RequestRevocationPush.
const pushResponseBytes = 9

// Result reports which nodes enforce a revocation.
type Result struct {
	// the number of nodes, including this one, that have stored the revocation and ended the
	// affected sessions
	Confirmed int
	// the other nodes that may have sessions, and those whose disk has not committed the
	// revocation, sorted
	Unconfirmed []string
	// Forgotten lists the silent nodes that the cluster has given up after cluster.forget_after,
	// and that may still be running. Package cluster sets it.
	Forgotten []string
}

func (r *Result) count(node string, hasConfirmed bool) {
	if hasConfirmed {
		r.Confirmed++
	} else {
		r.Unconfirmed = append(r.Unconfirmed, node)
	}
}

// RefusalCounts counts the calls of Revoke that have failed, by limit.
type RefusalCounts struct{ RealmFull, NodeFull uint64 }

// RefusalCounts returns the counters.
func (r *Replica) RefusalCounts() RefusalCounts { return r.refusalCounts }

// Revoke revokes a user or token on all nodes. Unless it returns an error, it calls done once this
// node's disk and every reachable peer have responded or timed out.
//
// If the issuer's clock is ahead of this node's, a token can appear to be issued after its
// revocation. So the nodes report the latest token issue time among the affected sessions, and a
// second push moves the revocation's time forward to that time.
func (r *Replica) Revoke(k revocation.Key, done func(Result)) error {
	r.removeExpired()
	wall := r.host.WallMillis()
	e := revocation.Entry{Key: k, At: wall, Until: wall + r.host.MaxTokenLifetimeMillis(k.Realm)}
	if _, err := r.set.Add(e, wall, r.host.IsTemplatedRealm(k.Realm)); err != nil {
		if errors.Is(err, revocation.ErrRealmFull) {
			r.refusalCounts.RealmFull++
		} else {
			r.refusalCounts.NodeFull++
		}
		return err
	}

	r.publishChange()
	r.pushToPeers(e, func(result Result, latestIssuedAt int64) {
		if latestIssuedAt <= e.At {
			done(result)
			return
		}

		extendedEntry := revocation.Entry{Key: k, At: latestIssuedAt, Until: e.Until + latestIssuedAt - e.At}
		r.storeEntry(extendedEntry)
		r.pushToPeers(extendedEntry, func(result Result, _ int64) { done(result) })
	})
	return nil
}

// pushToPeers sends an entry that this node has stored to all peers, and ends the revoked sessions
// on every node.
func (r *Replica) pushToPeers(e revocation.Entry, done func(result Result, latestIssuedAt int64)) {
	var result Result
	latestIssuedAt := int64(0)
	join := machine.NewCompletionGroup(func() {
		slices.Sort(result.Unconfirmed)
		done(result, latestIssuedAt)
	})

	join.Add()
	r.enforce(e, func(isCommitted bool, issued int64) {
		latestIssuedAt = max(latestIssuedAt, issued)
		result.count(r.host.NodeName(), isCommitted)
		join.Done()
	})

	request := peer.Request{Kind: wire.RequestRevocationPush, Body: revocation.AppendEntry(nil, e), To: peer.SelectAll}
	request.GatherByName(r.host, func(name string, response []byte, err error) {
		ok := err == nil && len(response) >= pushResponseBytes
		if ok {
			latestIssuedAt = max(latestIssuedAt, int64(binary.BigEndian.Uint64(response[1:])))
		}
		result.count(name, ok && response[0] == 1)
	}, join.Done)
}

// enforce ends the local sessions that an entry covers, and meanwhile commits it. It then calls
// done with the outcome of Host.AwaitCommit and that of Host.EndSessions.
func (r *Replica) enforce(e revocation.Entry, done func(isCommitted bool, latestIssuedAt int64)) {
	isCommitted := true
	var latestIssuedAt int64
	join := machine.NewCompletionGroup(func() { done(isCommitted, latestIssuedAt) })

	if !e.Kind.IsRecheck() { // rechecks stay in memory
		join.Add()
		r.host.AwaitCommit(e.Realm, func(ok bool) {
			isCommitted = ok
			join.Done()
		})
	}

	r.host.EndSessions([]revocation.Entry{e}, func(issued int64) {
		latestIssuedAt = issued
		join.Done()
	})
}

// servePush stores a revocation that a peer has pushed, and ends the affected sessions. It checks
// the sessions even if the entry is already known, because the response confirms that they have
// ended.
func (r *Replica) servePush(from string, body []byte, respond func([]byte, bool)) {
	entries, err := revocation.ParseEntries(body)
	if err != nil || len(entries) != 1 {
		respond(nil, false)
		return
	}

	e := entries[0]
	if err := r.storeEntry(e); err != nil {
		r.host.ReportDroppedEntries(from, err)
	}

	held, found := r.set.Get(e.Key)
	isStored := found && held.Includes(e)
	if !isStored {
		r.rechecks.addUnstored(e, r.host.Now())
	}

	r.enforce(e, func(isCommitted bool, latestIssuedAt int64) {
		response := []byte{0}
		if isStored && isCommitted {
			response[0] = 1
		}
		respond(binary.BigEndian.AppendUint64(response, uint64(latestIssuedAt)), true)
	})
}

// storeEntry merges one entry without checking the sessions.
func (r *Replica) storeEntry(e revocation.Entry) error {
	changed, err := r.set.Merge(e, r.host.ExpiryWall())
	if changed {
		r.publishChange()
	}
	return err
}

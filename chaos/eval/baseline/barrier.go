package baseline

import (
	"context"
	"slices"
	"time"

	"kleeblatt/internal/testing/task"
)

// This file implements options.x_barrier, which delays a reply until every peer
// that this node routes to has the change. The node queries each peer for its
// own last committed entry. Pending barriers share these queries, and at most
// one is in flight per peer. The hybrid then also waits for its gossiped changes.

// barrier is a reply that waits for the peers.
type barrier struct {
	token uint64
	seq   uint64 // the local entry that the peers must have applied
	until time.Time
}

// witness tracks how far a peer has applied this node's entries.
type witness struct {
	has      uint64 // the highest seq that the peer has confirmed
	asking   bool
	requests chan uint64 // the seq to query; capacity 1
	stop     context.CancelFunc
}

// Barrier implements cluster.Replicator.
func (r *replicator) Barrier(token uint64, wait time.Duration) {
	r.barriers = append(r.barriers, barrier{token: token, seq: r.changedSeq, until: time.Now().Add(wait)})
	r.reached()
}

// reached completes the barriers that all peers have confirmed, and queries the
// peers for the rest. It relies on r.barriers being ordered by seq.
func (r *replicator) reached() {
	for len(r.barriers) > 0 && r.acked(r.barriers[0].seq) == len(r.shown) {
		b := r.barriers[0]
		r.barriers = slices.Delete(r.barriers, 0, 1)
		if r.style.isHybrid {
			r.host.ContinueBarrier(b.token, time.Until(b.until))
		} else {
			r.host.Reached(b.token, len(r.shown), len(r.shown))
		}
	}
	if len(r.barriers) > 0 {
		r.queryPeers(r.barriers[len(r.barriers)-1].seq)
	}
}

// queryPeers queries the routable peers that have not confirmed the local entry seq.
func (r *replicator) queryPeers(seq uint64) {
	for name := range r.shown {
		if w := r.witness(name); w != nil && !w.asking && w.has < seq {
			w.asking = true
			w.requests <- seq
		}
	}
}

// acked returns the number of routable peers that have confirmed the local
// entry seq.
func (r *replicator) acked(seq uint64) (n int) {
	for name := range r.shown {
		if w := r.witnesses[name]; seq == 0 || (w != nil && w.has >= seq) {
			n++
		}
	}
	return n
}

// expireBarriers completes the barriers whose deadline has passed.
func (r *replicator) expireBarriers(now time.Time) {
	var late []barrier
	r.barriers = slices.DeleteFunc(r.barriers, func(b barrier) bool {
		if now.Before(b.until) {
			return false
		}
		late = append(late, b)
		return true
	})
	for _, b := range late {
		r.host.Reached(b.token, r.acked(b.seq), len(r.shown))
	}
}

// witness returns the peer's witness and starts it if necessary. It returns nil
// if the peer's Raft address is unknown.
func (r *replicator) witness(name string) *witness {
	if w := r.witnesses[name]; w != nil {
		return w
	}
	m, ok := r.members[name]
	if !ok {
		return nil
	}
	ctx, stop := context.WithCancel(context.Background())
	w := &witness{requests: make(chan uint64, 1), stop: stop}
	r.witnesses[name] = w
	r.journal.keep(func(all context.Context) {
		defer context.AfterFunc(all, stop)()
		r.queryLoop(ctx, w, querier{addr: m.addr})
	})
	return w
}

// queryLoop queries the peer for each requested seq, and retries until the peer
// confirms it.
func (r *replicator) queryLoop(ctx context.Context, w *witness, a querier) {
	defer a.disconnect()
	for {
		select {
		case seq := <-w.requests:
			for {
				answer, err := a.ask(ctx, &entry{kind: change, node: r.name, epoch: r.epoch, seq: seq})
				if err == nil && answer == yes {
					break
				}
				if task.Pause(ctx, retryAfter) != nil {
					return
				}
			}
			r.host.Do(func() {
				w.has = seq
				w.asking = false
				r.reached()
			})
		case <-ctx.Done():
			return
		}
	}
}

// dropWitness stops querying a peer that is no longer routable or has
// restarted.
func (r *replicator) dropWitness(name string) {
	if w := r.witnesses[name]; w != nil {
		w.stop()
		delete(r.witnesses, name)
	}
}

package baseline

import (
	"context"
	"slices"
	"time"

	"kleeblatt/chaos/netlab"
)

// options.x_barrier: an answer waits until all nodes that are routed to have the change. They are asked whether
// they have the last entry of ours that counts. All who wait share the questions, of which there is one at a time
// to a node.

// barrier is one answer that waits.
type barrier struct {
	token uint64
	seq   uint64 // of the entry that the others are to have
	until time.Time
}

// witness is another node that is asked.
type witness struct {
	has       uint64 // the last entry of ours that it is known to have
	asking    bool
	questions chan uint64 // seq; room for one
	stop      context.CancelFunc
}

// Barrier implements cluster.Replicator.
func (r *replicator) Barrier(token uint64, wait time.Duration) {
	b := barrier{token: token, until: time.Now().Add(wait)}
	if x := r.table.nodes[r.name]; x != nil && x.epoch == r.epoch {
		b.seq = x.seq
	}
	r.barriers = append(r.barriers, b)
	r.reached()
}

// reached answers those who have waited long enough, and asks for the others: the seqs of barriers ascend.
func (r *replicator) reached() {
	for len(r.barriers) > 0 && r.acked(r.barriers[0].seq) == len(r.shown) {
		b := r.barriers[0]
		r.barriers = slices.Delete(r.barriers, 0, 1)
		r.host.Reached(b.token, len(r.shown), len(r.shown))
	}
	if len(r.barriers) == 0 {
		return
	}
	last := r.barriers[len(r.barriers)-1].seq
	for name := range r.shown {
		if w := r.witness(name); w != nil && !w.asking && w.has < last {
			w.asking = true
			w.questions <- last
		}
	}
}

// acked counts the nodes that are known to have an entry of ours.
func (r *replicator) acked(seq uint64) (n int) {
	for name := range r.shown {
		if w := r.witnesses[name]; seq == 0 || w != nil && w.has >= seq {
			n++
		}
	}
	return n
}

// giveUp answers those whose time is over.
func (r *replicator) giveUp(now time.Time) {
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

// witness is who answers for a node; nil: nobody knows where its log is.
func (r *replicator) witness(name string) *witness {
	if w := r.witnesses[name]; w != nil {
		return w
	}
	m, ok := r.members[name]
	if !ok {
		return nil
	}
	ctx, stop := context.WithCancel(context.Background())
	w := &witness{questions: make(chan uint64, 1), stop: stop}
	r.witnesses[name] = w
	r.journal.keep(func(all context.Context) {
		defer context.AfterFunc(all, stop)()
		r.askAll(ctx, w, asker{addr: m.addr})
	})
	return w
}

// askAll puts the questions to a node, each until it is answered.
func (r *replicator) askAll(ctx context.Context, w *witness, a asker) {
	defer a.hangUp()
	for {
		select {
		case seq := <-w.questions:
			for {
				answer, err := a.ask(ctx, &entry{kind: change, node: r.name, epoch: r.epoch, seq: seq})
				if err == nil && answer == yes {
					break
				}
				if netlab.Pause(ctx, retryAfter) != nil {
					return
				}
			}
			r.host.Do(func() {
				w.has, w.asking = seq, false
				r.reached()
			})
		case <-ctx.Done():
			return
		}
	}
}

// dismiss forgets a node that is not routed to any more, or has begun another life.
func (r *replicator) dismiss(name string) {
	if w := r.witnesses[name]; w != nil {
		w.stop()
		delete(r.witnesses, name)
	}
}

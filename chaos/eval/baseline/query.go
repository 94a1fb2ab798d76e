package baseline

import (
	"context"
	"io"
	"net"
	"time"

	"kleeblatt/internal/testing/task"
)

// Nodes query each other over the Raft port. A query is a framed entry without
// ops, and the reply is one byte. If the entry names a node, the peer replies
// yes once it has applied that entry. Otherwise the peer replies whether it
// belongs to a cluster.

const (
	no  byte = 0 // also sent when a newer query replaces a pending one
	yes byte = 1
)

const (
	// queryTimeout is how long a node waits for a reply before it retries.
	queryTimeout = time.Second
	// maxProbes is how many times the bootstrap node queries a peer that does not
	// reply.
	maxProbes = int(bootstrapTimeout / tickEvery)
)

// query is a peer's request, with the channel for its reply.
type query struct {
	e      entry
	answer chan<- byte
}

// asked serves a peer's queries until the connection or ctx ends. It does not
// run on the cluster loop.
func (r *replicator) asked(ctx context.Context, c net.Conn) {
	for {
		b, err := readFrame(c)
		if err != nil {
			return
		}
		e, err := parseEntry(b)
		if err != nil {
			return
		}
		answer := make(chan byte, 1)
		r.host.Do(func() { r.query(query{e, answer}) })
		select {
		case a := <-answer:
			if _, err := c.Write([]byte{a}); err != nil {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

func (r *replicator) query(q query) {
	name := q.e.node
	switch {
	case name == "" && (len(r.table.nodes) > 0 || r.journal.led()), name != "" && r.has(&q.e):
		q.answer <- yes
	case name == "":
		q.answer <- no
	default:
		if old, ok := r.queries[name]; ok {
			old.answer <- no // superseded by the new query
		}
		r.queries[name] = q
	}
}

// has reports whether this node has applied e, or an entry of a later
// incarnation of its proposer.
func (r *replicator) has(e *entry) bool {
	x := r.table.nodes[e.node]
	return x != nil && (x.epoch > e.epoch || (x.epoch == e.epoch && x.seq >= e.seq))
}

// replyIfApplied replies to the node's pending query if its entry has been
// applied. The reply is deferred until after the current loop iteration, so
// that routing already reflects the entry.
func (r *replicator) replyIfApplied(node string) {
	if q, ok := r.queries[node]; ok && r.has(&q.e) {
		delete(r.queries, node)
		r.host.Do(func() { q.answer <- yes })
	}
}

// probe queries in the background whether a peer belongs to a cluster.
func (r *replicator) probe(name string, p place) {
	r.journal.keep(func(ctx context.Context) {
		a := querier{addr: p.addr}
		defer a.disconnect()
		for range maxProbes {
			if answer, err := a.ask(ctx, &entry{kind: change}); err == nil {
				r.host.Do(func() { r.recordProbe(name, p, answer == no) })
				return
			}
			if task.Pause(ctx, tickEvery) != nil {
				return
			}
		}
	})
}

// recordProbe stores the result of a probe, unless the peer has restarted
// since.
func (r *replicator) recordProbe(name string, p place, free bool) {
	if m := r.members[name]; m.place == p {
		m.free = free
		r.members[name] = m
	}
}

// querier sends queries to one peer, one at a time.
type querier struct {
	addr string
	conn net.Conn
}

func (q *querier) ask(ctx context.Context, e *entry) (byte, error) {
	if q.conn == nil {
		c, err := dial(q.addr, dialTimeout, forQueries)
		if err != nil {
			return 0, err
		}
		q.conn = c
	}
	c := q.conn
	defer context.AfterFunc(ctx, func() { c.Close() })()
	c.SetDeadline(time.Now().Add(queryTimeout))
	var answer [1]byte
	_, err := c.Write(appendFrame(nil, e.append(nil)))
	if err == nil {
		_, err = io.ReadFull(c, answer[:])
	}
	if err != nil {
		q.disconnect()
	}
	return answer[0], err
}

func (q *querier) disconnect() {
	if q.conn != nil {
		q.conn.Close()
		q.conn = nil
	}
}

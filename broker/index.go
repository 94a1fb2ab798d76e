package broker

import "kleeblatt/internal/wamp/pattern"

// Index holds the subscriptions of one realm: which topics they match, and where their subscribers are. nil and the
// zero Index are empty. An edit returns another Index and leaves this one as it is, so any goroutine may read it at any
// time. The exception is the Index that Publish was called on: it is its editor's own, and edits change it in place.
type Index struct {
	entries pattern.Map[Entry]
	edited  bool // nobody reads it but its editor, see Publish
}

// Match appends every subscription that the topic matches: the exact one, then prefixes from the shortest to
// the longest, then wildcards. A subscription stands there once; a session that holds several gets the event
// once for each (advanced/pubsub_pattern_based_subscription.md). The entries belong to the Index and must not
// be changed. Nothing is allocated beyond the growth of dst.
func (x *Index) Match(topic []byte, dst []*Entry) []*Entry {
	if x == nil {
		return dst
	}
	return x.entries.Match(topic, dst)
}

// Get is the subscription of that very key, nil if there is none.
func (x *Index) Get(k Key) *Entry {
	if x == nil {
		return nil
	}
	return x.entries.Get(k.Match, k.Topic)
}

// Len is the number of subscriptions.
func (x *Index) Len() int {
	if x == nil {
		return 0
	}
	return x.entries.Len()
}

// All yields all subscriptions in an order that follows from the set of keys alone. It is a range function.
func (x *Index) All(yield func(*Entry) bool) {
	if x != nil {
		x.entries.All(yield)
	}
}

// With is the Index in which e is the entry of its key. e needs a worker or a node, and is not to be changed afterwards.
func (x *Index) With(e *Entry) *Index {
	y := x.next()
	y.entries = y.entries.With(e.Match, e.Topic, e)
	return y
}

// Without is the Index in which k has no entry.
func (x *Index) Without(k Key) *Index {
	y := x.next()
	y.entries = y.entries.Without(k.Match, k.Topic)
	return y
}

// next is what an edit may change: a copy, unless nobody reads x but its editor.
func (x *Index) next() *Index {
	switch {
	case x == nil:
		return new(Index)
	case x.edited:
		return x
	}
	return new(*x)
}

// Held says that the subscription has subscribers somewhere.
func (e *Entry) Held() bool { return e.Workers != 0 || !e.Nodes.Empty() }

// WithWorker is the Index in which the worker has (on) or has no (off) subscribers of k. A subscription comes
// with its first worker or node, under the id, and goes with its last; in between it keeps its id. k.Topic is
// kept. An edit that changes nothing returns the Index itself.
func (x *Index) WithWorker(k Key, id uint64, worker int, on bool) *Index {
	e := x.edit(k, id)
	if e.Workers.Has(worker) == on {
		return x
	}
	if on {
		e.Workers.Add(worker)
	} else {
		e.Workers.Remove(worker)
	}
	return x.put(e)
}

// WithNode is the Index in which another node has (on) or has no (off) interest in k; see WithWorker.
func (x *Index) WithNode(k Key, id uint64, node uint8, on bool) *Index {
	e := x.edit(k, id)
	if e.Nodes.Has(node) == on {
		return x
	}
	if on {
		e.Nodes.Add(node)
	} else {
		e.Nodes.Remove(node)
	}
	return x.put(e)
}

// WithoutNode is the Index in which the node has no interest in anything. It looks at every subscription.
func (x *Index) WithoutNode(node uint8) *Index {
	y := x
	for e := range x.All {
		if e.Nodes.Has(node) {
			y = y.WithNode(e.Key, e.ID, node, false)
		}
	}
	return y
}

// edit is a copy of the entry of k, a new one if there is none.
func (x *Index) edit(k Key, id uint64) Entry {
	if old := x.Get(k); old != nil {
		return *old
	}
	return Entry{Key: k, ID: id}
}

// Publish returns the Index as it is now, for others to read. x goes on as its editor's own: each edit uses up the one
// before. batch is a number above 0 that no Index with a common past has been given.
func (x *Index) Publish(batch uint64) *Index {
	x.edited = true
	return &Index{entries: x.entries.Publish(batch)}
}

// put returns the Index with e in place of its key's entry, or without an entry if e has no subscribers left.
func (x *Index) put(e Entry) *Index {
	if e.Held() {
		return x.With(&e)
	}
	return x.Without(e.Key)
}

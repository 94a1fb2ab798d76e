package broker

import "kleeblatt/internal/wamp/pattern"

// Index holds the subscriptions of one realm and records where their subscribers are. A nil or zero
// Index is empty.
//
// An Index is immutable and safe for concurrent reads: an edit returns a new Index. The exception
// is an Index on which [Index.Publish] has been called, which is private to its editor and is
// edited in place.
type Index struct {
	entries pattern.Map[Entry]
	// true after Publish: edits modify this Index in place, which is safe because other goroutines read only its
	// snapshots
	editInPlace bool
}

// Match appends the subscriptions that match topic to dst: the exact match, then prefix matches
// from shortest to longest, then wildcard matches. Each subscription appears once, and a session
// that holds several receives the event once for each
// (advanced/pubsub_pattern_based_subscription.md). The entries belong to the Index and must not be
// modified. Match allocates only to grow dst.
func (x *Index) Match(topic []byte, dst []*Entry) []*Entry {
	if x == nil {
		return dst
	}
	return x.entries.Match(topic, dst)
}

// Get returns the subscription with exactly the key k, or nil if there is none.
func (x *Index) Get(k Key) *Entry {
	if x == nil {
		return nil
	}
	return x.entries.Get(k.Match, k.Topic)
}

// Len returns the number of subscriptions.
func (x *Index) Len() int {
	if x == nil {
		return 0
	}
	return x.entries.Len()
}

// All iterates over the subscriptions, in an order that is determined only by the set of keys.
func (x *Index) All(yield func(*Entry) bool) {
	if x != nil {
		x.entries.All(yield)
	}
}

// With returns an Index in which e is the entry for its key. e must have at least one worker or
// node, and must not be modified afterwards.
func (x *Index) With(e *Entry) *Index {
	y := x.editableCopy()
	y.entries = y.entries.With(e.Match, e.Topic, e)
	return y
}

// Without returns an Index that has no entry for k.
func (x *Index) Without(k Key) *Index {
	y := x.editableCopy()
	y.entries = y.entries.Without(k.Match, k.Topic)
	return y
}

// editableCopy returns the Index that an edit may modify: x itself if it is private to its editor, and otherwise a copy.
func (x *Index) editableCopy() *Index {
	switch {
	case x == nil:
		return new(Index)
	case x.editInPlace:
		return x
	}
	return new(*x)
}

// Held reports whether any worker or peer has subscribers of this subscription.
func (e *Entry) Held() bool { return e.Workers != 0 || !e.Nodes.Empty() }

// WithWorker returns an Index that records whether the given worker has subscribers of k. If k has no entry yet, the
// entry is created with the given id. It keeps that ID, and is removed once no worker or node has subscribers. The
// Index stores k.Topic without copying it. If nothing changes, WithWorker returns x.
func (x *Index) WithWorker(k Key, id uint64, worker int, on bool) *Index {
	e := x.copyOfEntry(k, id)
	if e.Workers.Has(worker) == on {
		return x
	}
	if on {
		e.Workers.Add(worker)
	} else {
		e.Workers.Remove(worker)
	}
	return x.withEntry(e)
}

// WithNode is like [Index.WithWorker], but records whether a peer has subscribers of k.
func (x *Index) WithNode(k Key, id uint64, node uint8, on bool) *Index {
	e := x.copyOfEntry(k, id)
	if e.Nodes.Has(node) == on {
		return x
	}
	if on {
		e.Nodes.Add(node)
	} else {
		e.Nodes.Remove(node)
	}
	return x.withEntry(e)
}

// WithoutNode returns an Index in which node has no subscribers. It scans all subscriptions.
func (x *Index) WithoutNode(node uint8) *Index {
	y := x
	for e := range x.All {
		if e.Nodes.Has(node) {
			y = y.WithNode(e.Key, e.ID, node, false)
		}
	}
	return y
}

// copyOfEntry returns a copy of k's entry, or a new entry if there is none.
func (x *Index) copyOfEntry(k Key, id uint64) Entry {
	if old := x.Get(k); old != nil {
		return *old
	}
	return Entry{Key: k, ID: id}
}

// Publish returns an immutable snapshot of x for other goroutines. From then on, only the calling goroutine may use x,
// because edits modify it in place. The batch argument must be greater than 0, and must differ from the value in every
// earlier Publish call on x, on its ancestors, and on other indexes derived from those ancestors.
func (x *Index) Publish(batch uint64) *Index {
	x.editInPlace = true
	return &Index{entries: x.entries.SnapshotAndStartBatch(batch)}
}

// withEntry returns the Index with e in place of its key's entry, or without an entry if e has no subscribers left.
func (x *Index) withEntry(e Entry) *Index {
	if e.Held() {
		return x.With(&e)
	}
	return x.Without(e.Key)
}

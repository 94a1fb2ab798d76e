package topics

import "kleeblatt/internal/wamp/pattern"

// Index holds the subscriptions of one realm and records where their subscribers are. A nil or zero
// Index is empty.
//
// An Index is immutable and safe for concurrent reads: an edit returns a new Index. The exception
// is an Index on which [Index.Publish] has been called, which is private to its editor and is
// edited in place.
type Index struct {
	entries pattern.Map[Entry]
	// true after Publish: edits modify this Index in place, which is safe because other goroutines
	// read only its snapshots
	editInPlace bool
}

// Match appends the subscriptions that match topic to dst: the exact match, then prefix matches
// from shortest to longest, then wildcard matches. Each subscription appears once, and a session
// that holds several receives the event once for each
// (advanced/pubsub_pattern_based_subscription.md). The entries belong to the Index and must not be
// modified. Match allocates only to grow dst.
func (idx *Index) Match(topic []byte, dst []*Entry) []*Entry {
	if idx == nil {
		return dst
	}
	return idx.entries.Match(topic, dst)
}

// Get returns the subscription with exactly the key k, or nil if there is none.
func (idx *Index) Get(k Key) *Entry {
	if idx == nil {
		return nil
	}
	return idx.entries.Get(k.Match, k.Topic)
}

// Len returns the number of subscriptions.
func (idx *Index) Len() int {
	if idx == nil {
		return 0
	}
	return idx.entries.Len()
}

// All iterates over the subscriptions, in an order that is determined only by the set of keys.
func (idx *Index) All(yield func(*Entry) bool) {
	if idx != nil {
		idx.entries.All(yield)
	}
}

// With returns an Index in which e is the entry for its key. e must have at least one worker or
// node, and must not be modified afterwards.
func (idx *Index) With(e *Entry) *Index {
	y := idx.editableCopy()
	y.entries = y.entries.With(e.Match, e.Topic, e)
	return y
}

// Without returns an Index that has no entry for k.
func (idx *Index) Without(k Key) *Index {
	y := idx.editableCopy()
	y.entries = y.entries.Without(k.Match, k.Topic)
	return y
}

// editableCopy returns the Index that an edit may modify: idx itself if it is private to its
// editor, and otherwise a copy.
func (idx *Index) editableCopy() *Index {
	switch {
	case idx == nil:
		return new(Index)
	case idx.editInPlace:
		return idx
	}
	return new(*idx)
}

// Held reports whether any worker or peer has subscribers of this subscription.
func (e *Entry) Held() bool { return e.Workers != 0 || !e.Nodes.Empty() }

// WithWorker returns an Index that records whether the given worker has subscribers of k. If k has
// no entry yet, the entry is created with the given id. It keeps that ID, and is removed once no
// worker or node has subscribers. The Index stores k.Topic without copying it. If nothing changes,
// WithWorker returns idx.
func (idx *Index) WithWorker(k Key, id uint64, worker int, on bool) *Index {
	e := idx.copyOfEntry(k, id)
	if e.Workers.Has(worker) == on {
		return idx
	}

	if on {
		e.Workers.Add(worker)
	} else {
		e.Workers.Remove(worker)
	}

	return idx.withEntry(e)
}

// WithNode is like [Index.WithWorker], but records whether a peer has subscribers of k.
func (idx *Index) WithNode(k Key, id uint64, node uint8, on bool) *Index {
	e := idx.copyOfEntry(k, id)
	if e.Nodes.Has(node) == on {
		return idx
	}

	if on {
		e.Nodes.Add(node)
	} else {
		e.Nodes.Remove(node)
	}

	return idx.withEntry(e)
}

// WithoutNode returns an Index in which node has no subscribers. It scans all subscriptions.
func (idx *Index) WithoutNode(node uint8) *Index {
	y := idx
	for e := range idx.All {
		if e.Nodes.Has(node) {
			y = y.WithNode(e.Key, e.ID, node, false)
		}
	}
	return y
}

// copyOfEntry returns a copy of k's entry, or a new entry if there is none.
func (idx *Index) copyOfEntry(k Key, id uint64) Entry {
	if old := idx.Get(k); old != nil {
		return *old
	}
	return Entry{Key: k, ID: id}
}

// Publish returns an immutable snapshot of idx for other goroutines. From then on, only the calling
// goroutine may use idx, because edits modify it in place. The batch argument must be greater than
// 0, and must differ from the value in every earlier Publish call on idx, on its ancestors, and on
// other indexes derived from those ancestors.
func (idx *Index) Publish(batch uint64) *Index {
	idx.editInPlace = true
	return &Index{entries: idx.entries.SnapshotAndStartBatch(batch)}
}

// withEntry returns the Index with e in place of its key's entry, or without an entry if e has no
// subscribers left.
func (idx *Index) withEntry(e Entry) *Index {
	if e.Held() {
		return idx.With(&e)
	}
	return idx.Without(e.Key)
}

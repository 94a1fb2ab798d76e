package baseline

import (
	"encoding/binary"
	"errors"
)

// kind is the type of a log entry.
type kind byte

const (
	change kind = iota + 1 // adds and removes a node's elements in order; with no ops, it announces the node
	purge                  // removes all elements of an incarnation
	expire                 // removes the single-owner registrations of an incarnation
)

// maxBatch is the maximum number of changes in an entry. It is usually enough
// for the whole queue.
const maxBatch = 4096

// paperBatch is the batch size of raft-paper, which has only one entry per node
// in flight.
const paperBatch = 64

// maxEntryBytes bounds an encoded entry. It allows for batchBytes plus one more
// change.
const maxEntryBytes = 2 << 20

// entry is one command of the log.
type entry struct {
	kind  kind
	node  string
	epoch uint64 // identifies the node's incarnation
	seq   uint64 // numbers the node's entries from 1; duplicates and entries after a gap are ignored
	ops   []op
}

// op adds or removes an element.
type op struct {
	add     bool
	element string
}

var errEntry = errors.New("malformed log entry")

func (e *entry) append(dst []byte) []byte {
	dst = append(dst, byte(e.kind))
	dst = appendText(dst, e.node)
	dst = binary.AppendUvarint(dst, e.epoch)
	dst = binary.AppendUvarint(dst, e.seq)
	dst = binary.AppendUvarint(dst, uint64(len(e.ops)))
	for _, o := range e.ops {
		add := byte(0)
		if o.add {
			add = 1
		}
		dst = appendText(append(dst, add), o.element)
	}
	return dst
}

// parseEntry decodes exactly one entry, and rejects trailing bytes.
func parseEntry(b []byte) (e entry, err error) {
	e, b, err = nextEntry(b)
	if err == nil && len(b) > 0 {
		err = errEntry
	}
	return e, err
}

// nextEntry decodes the entry at the start of b. The result does not alias b.
func nextEntry(b []byte) (e entry, rest []byte, err error) {
	r := reader{b: b}
	e.kind = kind(r.byte())
	e.node = r.text()
	e.epoch, e.seq = r.uvarint(), r.uvarint()
	n := r.uvarint()
	if r.bad || e.kind < change || e.kind > expire || n > uint64(len(r.b)) { // an op takes at least two bytes
		return entry{}, nil, errEntry
	}
	for range n {
		add := r.byte()
		o := op{add: add == 1, element: r.text()}
		if r.bad || add > 1 {
			return entry{}, nil, errEntry
		}
		e.ops = append(e.ops, o)
	}
	return e, r.b, nil
}

func appendText(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

// reader decodes values from the start of b. After the first failure, bad stays
// set.
type reader struct {
	b   []byte
	bad bool
}

func (r *reader) byte() byte {
	if len(r.b) == 0 {
		r.bad = true
		return 0
	}
	c := r.b[0]
	r.b = r.b[1:]
	return c
}

func (r *reader) uvarint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.bad = true
		r.b = nil
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *reader) text() string {
	n := r.uvarint()
	if r.bad || n > uint64(len(r.b)) {
		r.bad = true
		return ""
	}
	s := string(r.b[:n])
	r.b = r.b[n:]
	return s
}

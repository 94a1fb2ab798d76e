package dealer

import "kleeblatt/internal/pagedarray"

const (
	// notesBytesMax bounds the notes of one book: what they are for (a call in parts that waits for its
	// callee, one that may have to go to another callee) then fails, and nothing else. The router's own
	// limits per caller apply first.
	notesBytesMax = 48 << 20
	// spareNotesMax and spareNoteBytes bound the memory that a book keeps for the notes to come: a burst must
	// not pin its memory.
	spareNotesMax  = 64
	spareNoteBytes = 16 << 10
)

// notes is memory for the router that belongs to records and ends with them.
type notes struct {
	of    pagedarray.Array[[]byte] // record → its note
	spare [][]byte
	bytes int // in notes, spare ones aside

	watch func(record uint32) // see Invocations.WatchNotes
}

// write appends b to the record's note, unless that is too much for the book.
func (n *notes) write(i uint32, b []byte) bool {
	if n.bytes+len(b) > notesBytesMax {
		return false
	}
	note := n.of.Make(i)
	if *note == nil && len(n.spare) > 0 {
		last := len(n.spare) - 1
		*note, n.spare = n.spare[last], n.spare[:last]
	}
	*note = append(*note, b...)
	n.bytes += len(b)
	return true
}

// cut keeps the first so many bytes of the record's note.
func (n *notes) cut(i uint32, to int) {
	if note := n.of.MaybeAt(i); note != nil && to < len(*note) {
		n.bytes -= len(*note) - to
		*note = (*note)[:to]
		if n.watch != nil {
			n.watch(i)
		}
	}
}

func (n *notes) read(i uint32) []byte {
	if note := n.of.MaybeAt(i); note != nil {
		return *note
	}
	return nil
}

// drop ends the record's note.
func (n *notes) drop(i uint32) {
	note := n.of.MaybeAt(i)
	if note == nil || *note == nil {
		return
	}
	n.bytes -= len(*note)
	if len(n.spare) < spareNotesMax && cap(*note) <= spareNoteBytes {
		n.spare = append(n.spare, (*note)[:0])
	}
	*note = nil
	if n.watch != nil {
		n.watch(i)
	}
}

// Note appends more to the call's note, a buffer in which the router keeps the data that it needs
// to continue the call. It returns false if the table's notes would exceed their size limit.
func (b *Calls) Note(c *Call, more []byte) bool { return b.notes.write(c.place, more) }

// Noted returns the call's note, or nil if it has none. The slice is valid until the next call of
// Note or until the call is closed.
func (b *Calls) Noted(c *Call) []byte { return b.notes.read(c.place) }

// Forget truncates the call's note to the given length.
func (b *Calls) Forget(c *Call, but int) { b.notes.cut(c.place, but) }

// Note appends more to the invocation's note. It returns false if the table's notes would exceed
// their size limit.
func (b *Invocations) Note(v *Invocation, more []byte) bool { return b.notes.write(v.place, more) }

// Noted returns the invocation's note, or nil if it has none. The slice is valid until the next
// call of Note or until the invocation is closed.
func (b *Invocations) Noted(v *Invocation) []byte { return b.notes.read(v.place) }

// Forget empties the invocation's note.
func (b *Invocations) Forget(v *Invocation) { b.notes.cut(v.place, 0) }

// NoteBytes returns the total size of the table's notes.
func (b *Invocations) NoteBytes() int { return b.notes.bytes }

// WatchNotes sets a function that is called when Forget or Close discards a note. It may only call
// WatchNotes. nil removes the function.
func (b *Invocations) WatchNotes(discarded func(*Invocation)) {
	b.notes.watch = nil
	if discarded != nil {
		b.notes.watch = func(i uint32) { discarded(b.invocations.at(i)) }
	}
}

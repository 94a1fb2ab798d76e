package crdt

// Snapshot is an immutable copy of a set ([Part]) at one version. The set may change while the
// snapshot is read. The zero Snapshot is empty.
type Snapshot struct {
	incarnation Incarnation
	version     uint64
	hash        Hash
	entries     entryTable
}

// Snapshot returns a snapshot of the current version. The snapshot shares the set's memory pages,
// so taking it copies only one pointer per page of entries. A later change to the set first copies
// each page that it modifies.
func (p *Part) Snapshot() *Snapshot {
	return &Snapshot{p.incarnation, p.version, p.hash, p.entries.copyOnWriteSnapshot()}
}

// Incarnation returns the incarnation that writes the set.
func (s *Snapshot) Incarnation() Incarnation { return s.incarnation }

// Version returns the set's version at the time of the snapshot.
func (s *Snapshot) Version() uint64 { return s.version }

// Hash returns the set's hash at the time of the snapshot.
func (s *Snapshot) Hash() Hash { return s.hash }

// Len returns the number of entries in the snapshot.
func (s *Snapshot) Len() int { return s.entries.len() }

// At returns entry i in the order of [Part.Entries]. It panics unless i is in [0, Len).
func (s *Snapshot) At(i int) Entry { return s.entries.entry(i) }

// Contains reports whether e is in the snapshot.
func (s *Snapshot) Contains(e string) bool {
	_, found := s.entries.find(e)
	return found
}

// Chunk returns the entries starting at offset: as many as fit in maxBytes when encoded, but at
// least one if any remain.
func (s *Snapshot) Chunk(offset, maxBytes int) []Entry {
	if offset < 0 || offset >= s.entries.len() {
		return nil
	}

	size := 0
	end := offset
	for end < s.entries.len() && end-offset < DeltaOpsMax {
		size += maxEncodedEntryBytes(s.At(end))
		if size > maxBytes && end > offset {
			break
		}
		end++
	}
	return s.entries.entries(offset, end)
}

// Builder assembles a new [Part] from the chunks of a snapshot, so the existing replica can stay in
// use during the transfer.
type Builder struct {
	part            *Part
	expectedHash    Hash
	expectedEntries int
}

// NewBuilder returns a builder for a snapshot with the given incarnation, version, hash and number
// of entries.
func NewBuilder(l Incarnation, version uint64, h Hash, total int) *Builder {
	p := NewPart(l)
	p.version = version
	return &Builder{p, h, total}
}

// Version returns the version of the snapshot.
func (b *Builder) Version() uint64 { return b.part.version }

// Len returns the number of entries received so far, which is the offset of the next chunk.
func (b *Builder) Len() int { return b.part.Len() }

// Insert adds the next chunk. The builder must be discarded after an error.
func (b *Builder) Insert(entries []Entry) error {
	for _, e := range entries {
		if b.part.Len() >= b.expectedEntries {
			return ErrFull
		}
		if err := b.part.insertSnapshotEntry(e); err != nil {
			return err
		}
	}
	return nil
}

// Complete reports whether all entries have been received.
func (b *Builder) Complete() bool { return b.part.Len() == b.expectedEntries }

// Part returns the assembled set. It returns false if entries are missing or the hash differs from
// the one passed to NewBuilder. The builder must not be used afterwards.
func (b *Builder) Part() (*Part, bool) {
	return b.part, b.Complete() && b.part.hash == b.expectedHash
}

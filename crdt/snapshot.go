package crdt

import "slices"

// Snapshot is an immutable copy of a [Part] at one version. It shares only the element strings with
// the part, so the part may change while the snapshot is read in chunks.
type Snapshot struct {
	life    Life
	version uint64
	hash    Hash
	entries []Entry
}

// Snapshot returns a snapshot of the current version. It copies 24 bytes per entry.
func (p *Part) Snapshot() *Snapshot {
	return &Snapshot{p.life, p.version, p.hash, slices.Clone(p.entries)}
}

// Life returns the incarnation that writes the part.
func (s *Snapshot) Life() Life { return s.life }

// Version returns the part's version at the time of the snapshot.
func (s *Snapshot) Version() uint64 { return s.version }

// Hash returns the part's hash at the time of the snapshot.
func (s *Snapshot) Hash() Hash { return s.hash }

// Len returns the number of entries in the snapshot.
func (s *Snapshot) Len() int { return len(s.entries) }

// Chunk returns the entries starting at offset: as many as fit in bytesMax when encoded, but at
// least one if any remain. The slice belongs to the snapshot and must not be modified.
func (s *Snapshot) Chunk(offset, bytesMax int) []Entry {
	if offset < 0 || offset >= len(s.entries) {
		return nil
	}
	size, end := 0, offset
	for end < len(s.entries) && end-offset < DeltaOpsMax {
		size += entryBytes(s.entries[end])
		if size > bytesMax && end > offset {
			break
		}
		end++
	}
	return s.entries[offset:end]
}

// Builder assembles a new [Part] from the chunks of a snapshot, so the existing replica can stay in
// use during the transfer.
type Builder struct {
	part  *Part
	hash  Hash
	total int
}

// NewBuilder returns a builder for a snapshot with the given incarnation, version, hash and number
// of entries.
func NewBuilder(l Life, version uint64, h Hash, total int) *Builder {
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
	// The room doubles, up to what was announced: a number alone never makes us allocate.
	if p := b.part; p.Len()+len(entries) > cap(p.entries) {
		p.entries = slices.Grow(p.entries, max(min(p.Len()+len(entries), b.total-p.Len()), 0))
	}
	for _, e := range entries {
		if b.part.Len() >= b.total {
			return ErrFull
		}
		if err := b.part.insert(e); err != nil {
			return err
		}
	}
	return nil
}

// Complete reports whether all entries have been received.
func (b *Builder) Complete() bool { return b.part.Len() == b.total }

// Part returns the assembled part. It returns false if entries are missing or the hash differs from
// the announced one. The builder must not be used afterwards.
func (b *Builder) Part() (*Part, bool) {
	return b.part, b.Complete() && b.part.hash == b.hash
}

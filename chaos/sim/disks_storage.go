package sim

import (
	"math/rand/v2"
	"slices"
	"syscall"

	"kleeblatt/internal/store/durable"
)

// diskSpace is how much of a commit fits on a disk.
type diskSpace uint8

const (
	spaceAvailable diskSpace = iota
	// a commit applies its deletions and metadata, and perhaps some events, as in package boltstore
	spaceScarce
	spaceExhausted // a commit applies nothing
)

// cachedDisk is an durable.Storage with a page cache. A write survives the end of its process,
// but a power loss drops it unless a sync has followed.
type cachedDisk struct {
	random *rand.Rand
	onSync func(changes []durable.Record)

	synced   durable.MemoryStorage
	unsynced []durable.Record // the changes since the last sync, in order
	roll     []byte           // the saved list of nodes
	space    diskSpace
	// diesBeforeSync is set while the process ends in the middle of a commit.
	diesBeforeSync bool
}

// clone returns a copy of the synced content, on a disk with enough space.
func (d *cachedDisk) clone() *cachedDisk {
	return &cachedDisk{random: d.random, onSync: d.onSync, synced: *d.synced.Clone(), roll: d.roll}
}

func (d *cachedDisk) saveRoll(encoded []byte) {
	if d.space == spaceAvailable {
		d.roll = encoded
	}
}

// content returns the records that a process would read.
func (d *cachedDisk) content() *durable.MemoryStorage {
	content := d.synced.Clone()
	content.Commit(d.unsynced)
	return content
}

// Load implements durable.Storage.
func (d *cachedDisk) Load(each func(durable.Record)) error { return d.content().Load(each) }

// Commit implements durable.Storage.
func (d *cachedDisk) Commit(changes []durable.Record) error {
	fitting := d.changesThatFit(changes)
	d.unsynced = append(d.unsynced, fitting...)
	if !d.diesBeforeSync && len(fitting) > 0 {
		d.sync()
	}

	if len(fitting) < len(changes) {
		return syscall.ENOSPC
	}
	return nil
}

func (d *cachedDisk) changesThatFit(changes []durable.Record) []durable.Record {
	switch d.space {
	case spaceAvailable:
		return changes
	case spaceExhausted:
		return nil
	}

	var deletions, urgent, others []durable.Record
	for _, r := range changes {
		switch {
		case r.Value == "":
			deletions = append(deletions, r)
		case r.IsUrgent():
			urgent = append(urgent, r)
		default:
			others = append(others, r)
		}
	}

	return slices.Concat(deletions, urgent, others[:min(len(others), d.random.IntN(3))])
}

func (d *cachedDisk) sync() {
	changes := d.unsynced
	d.unsynced = nil
	d.synced.Commit(changes)
	d.onSync(changes)
}

// Replace implements durable.Storage.
func (d *cachedDisk) Replace(records []durable.Record, _ bool) error {
	if d.space != spaceAvailable {
		return syscall.ENOSPC
	}

	deletions := d.content().Records()
	for i := range deletions {
		deletions[i].Value = ""
	}
	return d.Commit(append(deletions, records...))
}

// Size implements durable.Storage. The nodes only report the size, so it is not computed.
func (d *cachedDisk) Size() int64 { return 0 }

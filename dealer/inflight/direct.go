package inflight

// directTableSize is the number of slots in a directMappedTable, which then takes 32 KiB. It is
// many times the number of calls in flight on a busy worker.
const directTableSize = 4096

// directMappedTable finds the record of a call or invocation by two numbers: a sequential ID, and
// the session or worker (owner) that the ID belongs to. These two numbers determine the table slot,
// so a lookup needs no hash and follows no chain. A record whose slot is taken goes into the
// overflow table.
type directMappedTable[T any] struct {
	records       *[directTableSize]*T // each slot holds a record, or nil; allocated with the first record
	overflowTable recordHashTable
}

// directTableIndex returns the slot for an ID. One owner's IDs get adjacent slots, and different
// owners start at scattered offsets.
func directTableIndex(owner, id uint64) uint32 {
	return (uint32(id) + uint32(owner)*0x9e3779b1) % directTableSize
}

// recordAt returns the record in the slot for owner and id, or nil. Several keys map to one slot,
// so the calling code must compare the record's key, and search the overflow table if it differs.
func (d *directMappedTable[T]) recordAt(owner, id uint64) *T {
	if d.records == nil {
		return nil
	}
	return d.records[directTableIndex(owner, id)]
}

// slotFor returns the slot for owner and id, in which the calling code may store a record if it is
// empty.
func (d *directMappedTable[T]) slotFor(owner, id uint64) **T {
	if d.records == nil {
		d.records = new([directTableSize]*T)
	}
	return &d.records[directTableIndex(owner, id)]
}

// tryRemove empties the slot for owner and id if it holds the record. Otherwise it returns false,
// and the record is in the overflow table.
func (d *directMappedTable[T]) tryRemove(owner, id uint64, record *T) bool {
	slot := &d.records[directTableIndex(owner, id)]
	if *slot != record {
		return false
	}
	*slot = nil
	return true
}

func (d *directMappedTable[T]) hasOverflow() bool { return d.overflowTable.entryCount != 0 }

package boltstore

import (
	"cmp"
	"errors"
	"slices"

	bolt "go.etcd.io/bbolt"

	"kleeblatt/internal/base/boltfile"
	"kleeblatt/internal/store/durable"
)

// When a commit does not fit on the volume, the store commits as much of it as it can, in this
// order:
//
//  1. The changes that free space. They may use the whole reserve (space.go).
//  2. The urgent ones (durable.IsUrgent), which may use half of it.
//  3. The others, in the order of their keys and only up to the first that does not fit, so that no
//     history gets a hole.
//
// If changes are left although few records remain, it writes those to a new file in place of the
// reserve.

const (
	// denseFill is the fraction of each page that is filled when space matters more than later
	// insertions.
	denseFill = 0.9
	// emptyFileBytes is the size of a new file without records.
	emptyFileBytes = 8 * boltfile.PageSize
)

// change is a record to commit, with the number of bytes by which it is larger than the stored one.
type change struct {
	durable.Record
	growthBytes int64
}

// commitRecords commits changes that are sorted by key. If the volume is full, it may commit only
// some of them.
func (d *database) commitRecords(records []durable.Record) error {
	all := transaction{changes: records, fill: bolt.DefaultFillPercent}
	for _, r := range records {
		all.growthBytes += withPageSlack(recordBytes(r))
	}
	if err := d.commitKeepingReserve(all); !isVolumeFull(err) {
		return err
	}

	freeing, urgent, others, err := d.classify(records)
	if err == nil {
		err = d.commitFreeing(freeing)
	}
	if err == nil {
		err = d.syncOpenedFile() // for the records that classify has omitted
	}
	if err == nil {
		err = d.measureLargestRecord()
	}
	if err != nil {
		return err
	}

	_, err = d.commitWhatFits(urgent, true)
	if err == nil {
		_, err = d.commitWhatFits(others, false)
	}
	if err != nil {
		return durable.PartialCommitError{Cause: err}
	}
	return nil
}

// measureLargestRecord shrinks the reserve after large records were deleted.
func (d *database) measureLargestRecord() error {
	d.largestRecordBytes = 0
	return d.forEachOtherRecord(nil, func(key, checksummed []byte) error {
		d.largestRecordBytes = max(d.largestRecordBytes, int64(len(key)+len(checksummed)+recordOverheadBytes))
		return nil
	})
}

// classify sorts records into the three groups above. It omits those that an earlier attempt has
// committed.
func (d *database) classify(records []durable.Record) (freeing, urgent, others []change, err error) {
	err = d.View(func(tx *bolt.Tx) error {
		b := tx.Bucket([]byte(recordsBucket))
		for _, r := range records {
			key := []byte(r.Key)
			value, _ := boltfile.VerifyChecksum(key, b.Get(key))
			c := change{r, recordBytes(r) - recordBytes(durable.Record{Key: r.Key, Value: string(value)})}
			switch {
			case string(value) == r.Value:
				continue
			case c.growthBytes < 0:
				freeing = append(freeing, c)
			case r.IsUrgent():
				urgent = append(urgent, c)
			default:
				others = append(others, c)
			}
		}
		return nil
	})
	return freeing, urgent, others, err
}

func transactionOf(changes []change, isUrgent bool) transaction {
	t := transaction{fill: denseFill, isUrgent: isUrgent}
	for _, c := range changes {
		t.changes = append(t.changes, c.Record)
		t.growthBytes += withPageSlack(max(c.growthBytes, 0))
	}
	return t
}

// commitWhatFits commits changes up to the first that does not fit beside the reserve, and returns
// the remaining ones.
func (d *database) commitWhatFits(changes []change, isUrgent bool) (rest []change, err error) {
	for n := len(changes); len(changes) > 0; {
		n = min(n, len(changes))
		err := d.commitKeepingReserve(transactionOf(changes[:n], isUrgent))
		switch {
		case err == nil:
			changes = changes[n:]
			n = 2 * n
		case n == 1 || !isVolumeFull(err):
			return changes, err
		default:
			n /= 2
		}
	}
	return nil, nil
}

// commitFreeing commits changes that free space. It uses the reserve only when not even one change
// fits beside it, because that breaks the reserve up into scattered free pages.
func (d *database) commitFreeing(changes []change) error {
	var postponed []change
	skip := 1
	progress := false
	for {
		rest, err := d.commitWhatFits(changes, false)
		n := 0
		if isVolumeFull(err) {
			n, err = d.commitInReserve(rest)
		}
		if err != nil && !isVolumeFull(err) {
			return err
		}

		progress = progress || len(rest)-n < len(changes)
		if err != nil { // the reserve is too small, as in a file of release 0.4; later changes may free enough
			n = min(skip, len(rest))
			postponed = append(postponed, rest[:n]...)
			skip *= 2
		}

		changes = rest[n:]
		switch {
		case len(changes) > 0:
			continue
		case len(postponed) == 0 || !progress:
			return err
		default:
			changes = postponed
			postponed = nil
			skip = 1
			progress = false
		}
	}
}

// commitInReserve commits the first n changes, for a small n that fits. More changes can need less
// space than one, because a leaf without records is not copied.
func (d *database) commitInReserve(changes []change) (n int, err error) {
	for n = 1; ; n = min(max(n+1, n+n/2), len(changes)) {
		err = d.commitBelow(0, transactionOf(changes[:n], false))
		if err == nil {
			return n, nil
		}
		if n == len(changes) || !isVolumeFull(err) {
			return 0, err
		}
	}
}

// newFileBytes estimates the size of a new file with these records.
func newFileBytes(records []durable.Record) (bytes int64) {
	for _, r := range records {
		bytes += recordBytes(r)
	}
	return emptyFileBytes + bytes + bytes/4
}

// releasableBytes returns the space that a new file can get after releaseReserve, and the size of
// this file then.
func (d *database) releasableBytes() (releasable, end int64, err error) {
	end, _, err = d.pageUsage()
	return d.allocatedBytes - end + volumeSlackBytes, end, err
}

var errStopVisiting = errors.New("stopped")

// recordsAfter returns the records that the file would have after the changes. It returns false if
// they exceed limit bytes.
func (d *database) recordsAfter(changes []durable.Record, limit int64) (records []durable.Record, ok bool) {
	add := func(r durable.Record) bool {
		if r.Value != "" {
			records = append(records, r)
			limit -= recordBytes(r)
		}
		return limit >= 0
	}

	for _, r := range changes {
		if !add(r) {
			return nil, false
		}
	}

	err := d.forEachOtherRecord(changes, func(key, checksummed []byte) error {
		value, isIntact := boltfile.VerifyChecksum(key, checksummed)
		if !isIntact || !add(durable.Record{Key: string(key), Value: string(value)}) {
			return errStopVisiting
		}
		return nil
	})
	return durable.SortByKey(records), err == nil
}

// changesToReach returns the changes after which the file has exactly these records.
func (d *database) changesToReach(records []durable.Record) ([]durable.Record, error) {
	changes := slices.Clone(records)
	err := d.forEachOtherRecord(records, func(key, _ []byte) error {
		changes = append(changes, durable.Record{Key: string(key)})
		return nil
	})
	return durable.SortByKey(changes), err
}

// forEachOtherRecord visits the stored records whose keys are not in a sorted list.
func (d *database) forEachOtherRecord(except []durable.Record, visit func(key, checksummed []byte) error) error {
	return d.View(func(tx *bolt.Tx) error {
		return tx.Bucket([]byte(recordsBucket)).ForEach(func(key, checksummed []byte) error {
			_, found := slices.BinarySearchFunc(except, string(key), func(r durable.Record, key string) int {
				return cmp.Compare(r.Key, key)
			})
			if found {
				return nil
			}
			return visit(key, checksummed)
		})
	})
}

// compact applies changes by writing a new file, if that fits in place of the reserve and frees
// more than it takes. It reports whether it has succeeded.
func (s *Store) compact(changes []durable.Record) bool {
	releasable, end, err := s.db.releasableBytes()
	if err != nil {
		return false
	}

	limit := min(releasable, end-minReserveBytes)
	records, ok := s.db.recordsAfter(changes, limit)
	return ok && newFileBytes(records) <= limit && s.replaceUsingReserve(records, false) == nil
}

// replaceUsingReserve is like replaceFile, but first releases the reserve of the open file.
func (s *Store) replaceUsingReserve(records []durable.Record, setAside bool) error {
	err := s.db.releaseReserve()
	if err == nil {
		s.lastFileInfo, err = s.db.File.Stat()
	}
	if err != nil {
		return err
	}
	return s.replaceFile(records, setAside)
}

// replaceOnFullVolume replaces the records after replaceFile has failed with errFull.
func (s *Store) replaceOnFullVolume(records []durable.Record, setAside bool, errFull error) error {
	if s.lastFileInfo == nil || s.openForCommit() != nil {
		return errFull
	}

	if !setAside {
		changes, err := s.db.changesToReach(records)
		if err != nil {
			s.distrustFile()
			return err
		}
		return s.commit(changes)
	}

	defer s.Close() // so that the operator can free the file's space
	releasable, _, err := s.db.releasableBytes()
	if err != nil || newFileBytes(records) > releasable {
		return errFull
	}
	return s.replaceUsingReserve(records, true)
}

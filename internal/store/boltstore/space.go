package boltstore

import (
	"errors"
	"runtime"
	"syscall"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"kleeblatt/internal/base/boltfile"
	"kleeblatt/internal/base/errno"
	"kleeblatt/internal/store/durable"
)

// bbolt never overwrites a page that is in use, so even a deletion needs unused pages, and
// consecutive ones for the free list and for each large record. It takes them from its free list or
// from behind its last page. It extends the file without allocating disk blocks, so the size of the
// file guarantees nothing.
//
// The store therefore writes zeros behind the last page before it commits, and keeps bbolt out of
// the last of them:
//
//	| used and free pages | room to grow | reserve |
//	                      end                      allocatedBytes
//
// The reserve is part of the file, so that no other program can take it. bbolt ignores everything
// behind its last page.

const (
	// The reserve consists of minReserveBytes for a path through the tree, 1/reserveDivisor of the
	// file for free lists, and reservedRecords times the largest record. A leaf has up to four
	// large records, and a deletion can move another one into it.
	minReserveBytes = 128 << 10
	reserveDivisor  = 32
	reservedRecords = 5

	// volumeSlackBytes is how much of the volume a growing store leaves to the other files of the
	// data directory.
	volumeSlackBytes = 64 << 10
	// maxGrowthStepBytes is how much more than necessary a file grows at most.
	maxGrowthStepBytes = 1 << 20
	// recordOverheadBytes is the size of a record's checksum and of its entry in a page.
	recordOverheadBytes = 20
)

// isVolumeFull reports whether a write has failed for lack of space. Such a failure leaves the
// database usable.
func isVolumeFull(err error) bool {
	return errno.Is(err, syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG)
}

// recordBytes returns the size of a record in a page, or 0 for a deletion.
func recordBytes(r durable.Record) int64 {
	if r.Value == "" {
		return 0
	}
	return int64(len(r.Key) + len(r.Value) + recordOverheadBytes)
}

func largestRecordBytes(records []durable.Record) (largest int64) {
	for _, r := range records {
		largest = max(largest, recordBytes(r))
	}
	return largest
}

// withPageSlack estimates how many bytes of pages it takes to store that many more bytes in one
// record.
func withPageSlack(bytes int64) int64 { return bytes + min(bytes, boltfile.PageSize) }

// transaction is a set of changes that are committed together.
type transaction struct {
	changes     []durable.Record // sorted by key
	growthBytes int64            // an estimate of how many more bytes of pages are in use afterwards
	fill        float64          // see database.commitToBucket
	isUrgent    bool             // the transaction may use half of the reserve
}

// pageUsage returns the offset behind the last page, and the bytes of the pages that are not free.
func (d *database) pageUsage() (end, used int64, err error) {
	err = d.View(func(tx *bolt.Tx) error {
		end = tx.Size()
		return nil
	})
	stats := d.Bolt.Stats()
	d.allocatedBytes = max(d.allocatedBytes, end)
	return end, end - int64(stats.FreePageN+stats.PendingPageN)*boltfile.PageSize, err
}

func reserveBytes(fileBytes, largestRecordBytes int64) int64 {
	return minReserveBytes + fileBytes/reserveDivisor + reservedRecords*largestRecordBytes
}

// SpareBytes implements durable.SpaceReporter. It counts the free pages of the file and the free
// space of the volume.
func (s *Store) SpareBytes() (bytes int64, isKnown bool) {
	if s.db == nil {
		return 0, false
	}

	free, isKnown := freeVolumeBytes(s.db.File)
	_, used, err := s.db.pageUsage()
	maxFileBytes := s.Size() + free - volumeSlackBytes
	pageBytes := maxFileBytes - reserveBytes(maxFileBytes, s.db.largestRecordBytes) - used
	return int64(float64(pageBytes) * bolt.DefaultFillPercent), isKnown && err == nil
}

// commitKeepingReserve commits a transaction, unless that would leave less than the reserve.
func (d *database) commitKeepingReserve(t transaction) error {
	if runtime.GOOS == "windows" { // bbolt sets the size of the file whenever it maps it there
		return d.commitToBucket(recordsBucket, t.changes, t.fill)
	}

	end, used, err := d.pageUsage()
	if err != nil {
		return err
	}

	largest := max(d.largestRecordBytes, largestRecordBytes(t.changes))
	reserve := reserveBytes(end, largest)
	wanted := max(end, used+t.growthBytes) + reserve
	if t.isUrgent {
		reserve /= 2
	}

	for step := d.allocatedBytes / 8; ; step *= 2 {
		errAllocate := d.allocate(wanted)
		// Deletions may have turned the reserve into free pages, which must then stay free.
		growsIntoReserve := t.growthBytes > 0 && used+t.growthBytes+reserve > d.allocatedBytes
		if errAllocate != nil && (!isVolumeFull(errAllocate) || growsIntoReserve) {
			return errAllocate
		}

		err := d.commitBelow(max(d.allocatedBytes-reserve, 1), t)
		if isVolumeFull(err) && t.growthBytes == 0 && d.releaseReserve() == nil {
			// Overwriting has failed, so the file system is copy-on-write, and only free blocks
			// help.
			err = d.commitBelow(0, t)
		}
		switch {
		case err == nil:
			d.largestRecordBytes = largest
			return nil
		case !errors.Is(err, bolterrors.ErrMaxSizeReached):
			return err
		case errAllocate != nil:
			return errAllocate
		}

		// Only a rewrite shrinks the file, so a guess must not take all free space.
		if free, isKnown := freeVolumeBytes(d.File); isKnown {
			step = min(step, max(free/4, minReserveBytes))
		}
		wanted = d.allocatedBytes + step // the estimate does not include the copies of the changed pages
	}
}

// commitBelow commits a transaction, unless that needs a new page beyond the offset limit. A limit
// of 0 means none.
func (d *database) commitBelow(limit int64, t transaction) error {
	step := d.Bolt.AllocSize
	// bbolt adds AllocSize before it compares with MaxSize.
	d.Bolt.MaxSize = int(limit)
	d.Bolt.AllocSize = 0
	defer func() {
		d.Bolt.MaxSize = 0
		d.Bolt.AllocSize = step
	}()

	return d.commitToBucket(recordsBucket, t.changes, t.fill)
}

// allocate makes sure that the first wanted bytes of the file have disk blocks. If it fails, it
// keeps those that it got. The caller must have called pageUsage since the last commit.
func (d *database) allocate(wanted int64) error {
	if wanted <= d.allocatedBytes {
		return nil
	}

	info, err := d.File.Stat()
	if err != nil {
		return err
	}
	target := wanted
	if wanted > info.Size() {
		target = wholePages(wanted+min(wanted/8, maxGrowthStepBytes)) + volumeSlackBytes
	}

	reached, errWrite := d.writeZeros(d.allocatedBytes, target)
	if now, err := d.File.Stat(); err != nil {
		return err
	} else if now.Size() > info.Size() {
		reached = max(wholePages(now.Size()-volumeSlackBytes), info.Size())
		if err := d.File.Truncate(reached); err != nil {
			return err
		}
	}

	if reached > info.Size() && !d.Bolt.NoSync {
		if err := d.File.Sync(); err != nil { // as bbolt does when it extends the file
			return err
		}
	}

	d.allocatedBytes = reached
	if reached < wanted {
		return errWrite
	}
	return nil
}

func wholePages(bytes int64) int64 { return bytes - bytes%boltfile.PageSize }

// writeZeros fills a range of the file, and returns the offset up to which it has succeeded. After
// an error it continues page by page, because a write can fail as a whole although a part of it
// would fit.
func (d *database) writeZeros(from, to int64) (int64, error) {
	zeros := make([]byte, 16*boltfile.PageSize)
	for from < to {
		n := min(to-from, int64(len(zeros)))
		_, err := d.File.WriteAt(zeros[:n], from)
		switch {
		case err == nil:
			from += n
		case len(zeros) > boltfile.PageSize:
			zeros = zeros[:boltfile.PageSize]
		default:
			return from, err
		}
	}
	return from, nil
}

// releaseReserve returns the blocks behind the last page to the file system.
func (d *database) releaseReserve() error {
	end, _, err := d.pageUsage()
	if err != nil {
		return err
	}
	d.allocatedBytes = end
	return d.File.Truncate(end)
}

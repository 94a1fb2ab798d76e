package boltfile

import (
	"errors"
	"os"
	"runtime"

	bolt "go.etcd.io/bbolt"
)

const (
	// minShrinkBytes is how much of a file must be free before it is rewritten. The free list then
	// takes 16 KiB.
	minShrinkBytes = 8 << 20
	// shrinkRetryCommits is how many commits follow a failed rewrite before the next attempt.
	shrinkRetryCommits = 1000
	// copyTransactionBytes bounds the memory that bbolt takes while it fills the copy.
	copyTransactionBytes = 4 << 20

	copySuffix = ".shrinking"
)

// canRenameOpenFiles is a variable so that tests can run the steps for Windows.
var canRenameOpenFiles = runtime.GOOS != "windows"

// ShrinkIfMostlyFree replaces the file with a compact copy if two thirds of it are free, because
// bbolt writes its whole free list in each commit. It reports whether Bolt and File have changed.
// After a failure, the DB continues with the old file. The copy must fit in spareBytes.
func (d *DB) ShrinkIfMostlyFree(spareBytes func() int64) (hasChanged bool) {
	var end int64
	id := 0
	err := d.View(func(tx *bolt.Tx) error {
		end = tx.Size()
		id = tx.ID()
		return nil
	})
	if err != nil || id < d.nextShrinkID {
		return false
	}

	// Half would be too little, because a commit that changes every page frees that much.
	stats := d.Bolt.Stats()
	free := int64(stats.FreePageN+stats.PendingPageN) * PageSize
	used := end - free
	if free < max(minShrinkBytes, 2*used) || 2*used > spareBytes() {
		return false
	}

	old := d.Bolt
	if d.replaceWithCopy() != nil {
		d.nextShrinkID = id + shrinkRetryCommits
	}
	return d.Bolt != old
}

// replaceWithCopy renames a complete and synced copy over the file. Both have the same records, so
// a crash may leave either.
func (d *DB) replaceWithCopy() error {
	copyPath := d.path + copySuffix
	defer os.Remove(copyPath)
	next, err := d.copyTo(copyPath)
	if err != nil {
		return err
	}

	noSync := d.Bolt.NoSync
	if canRenameOpenFiles {
		// Both files are locked meanwhile, so no other process can open either.
		if err := os.Rename(copyPath, d.path); err != nil {
			next.Close()
			return err
		}
		d.Close()
	} else {
		next.Close()
		d.Close()
		err = os.Rename(copyPath, d.path)

		var errOpen error
		next, errOpen = Open(d.path, Options{ErrDamaged: d.errDamaged})
		if errOpen != nil {
			return errOpen
		}
	}

	d.Bolt = next.Bolt
	d.File = next.File
	d.Bolt.NoSync = noSync
	d.Bolt.NoGrowSync = noSync
	d.nextShrinkID = 0
	d.needsDirectorySync = true
	return err
}

// copyTo writes and syncs a copy without free pages, and returns it open.
func (d *DB) copyTo(path string) (*DB, error) {
	info, err := d.File.Stat()
	if err != nil {
		return nil, err
	}

	// A copy would hide damage, and bbolt must not walk a damaged tree.
	r := NewReader(d.File, info.Size(), d.errDamaged)
	for name := range r.buckets {
		r.VisitBucket(name, func(_, _ []byte) {})
	}
	if err := r.CheckPageAccounting(); err != nil {
		return nil, err
	}

	if named, err := os.Lstat(d.path); err != nil || !os.SameFile(named, info) {
		return nil, errors.New("the path is a symbolic link, or names another file by now")
	}

	os.Remove(path)
	next, err := Open(path, Options{ErrDamaged: d.errDamaged, NoSync: true})
	if err != nil {
		return nil, err
	}
	next.File.Chmod(info.Mode().Perm()) // some file systems have no permissions

	err = d.recoverPanicAsDamage(func() error { return bolt.Compact(next.Bolt, d.Bolt, copyTransactionBytes) })
	if err == nil {
		err = next.File.Sync()
	}
	if err != nil {
		next.Close()
		return nil, err
	}
	return next, nil
}

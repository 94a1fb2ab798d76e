package boltfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"syscall"
	"time"

	bolt "go.etcd.io/bbolt"
)

// fileGrowthBytes is the step in which a large file grows.
const fileGrowthBytes = 1 << 20

// Options configures [Open].
type Options struct {
	ErrDamaged error // the error that reports of damage wrap
	NoSync     bool
	ReadOnly   bool // takes a shared lock and reads only the meta pages, so it is safe on a damaged file
	// OpenFile, if set, replaces os.OpenFile. Closing the DB closes that file.
	OpenFile func(string, int, os.FileMode) (*os.File, error)
}

// DB is an open bbolt file. [DB.ShrinkIfMostlyFree] replaces Bolt and File.
type DB struct {
	Bolt *bolt.DB
	File *os.File

	path               string
	errDamaged         error
	panicLeftLocksHeld bool // a panic has left bbolt's locks held
	needsDirectorySync bool // the file has replaced another, which a power failure could bring back
	nextShrinkID       int  // the first transaction after which the file may be rewritten
}

// Open opens a bbolt file, and waits up to 1 s for its lock. The file must be new or have passed
// the checks of a [Reader].
func Open(path string, o Options) (*DB, error) {
	if o.OpenFile == nil {
		o.OpenFile = os.OpenFile
	}

	d := &DB{path: path, errDamaged: o.ErrDamaged}
	options := &bolt.Options{
		PageSize:     PageSize,
		FreelistType: bolt.FreelistMapType,
		NoSync:       o.NoSync,
		NoGrowSync:   o.NoSync,
		ReadOnly:     o.ReadOnly,
		Timeout:      time.Second,
		OpenFile: func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
			d.File, err = o.OpenFile(name, flag, mode)
			return d.File, err
		},
	}

	err := d.recoverPanicAsDamage(func() (err error) {
		d.Bolt, err = bolt.Open(path, 0o600, options)
		return err
	})
	if err != nil {
		d.File.Close()
		return nil, err
	}

	if !o.ReadOnly {
		os.Remove(path + copySuffix) // left by a crash
	}

	d.Bolt.AllocSize = fileGrowthBytes
	return d, nil
}

// recoverPanicAsDamage turns a panic or memory fault of f into an error.
func (d *DB) recoverPanicAsDamage(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w (%v)", d.errDamaged, p)
		}
	}()
	return f()
}

// Update runs f in a transaction and commits it. An error of f counts as damage, because Put and
// Delete do no I/O.
func (d *DB) Update(f func(*bolt.Tx) error) error {
	if d.needsDirectorySync {
		if err := SyncDirectoryOf(d.path); err != nil {
			return err
		}
		d.needsDirectorySync = false
	}
	return d.transact(true, f)
}

// View is like Update for a transaction that only reads.
func (d *DB) View(f func(*bolt.Tx) error) error { return d.transact(false, f) }

func (d *DB) transact(writable bool, f func(*bolt.Tx) error) error {
	var tx *bolt.Tx
	d.panicLeftLocksHeld = true
	err := d.recoverPanicAsDamage(func() (err error) {
		tx, err = d.Bolt.Begin(writable)
		if err != nil {
			d.panicLeftLocksHeld = false
			return err
		}
		if err := f(tx); err != nil {
			return fmt.Errorf("%w (%v)", d.errDamaged, err)
		}
		if !writable {
			return nil
		}
		return tx.Commit()
	})

	if tx != nil { // roll back explicitly, because the rollback in bolt.DB.Update would read the damaged file again
		d.panicLeftLocksHeld = d.recoverPanicAsDamage(func() error {
			tx.Rollback()
			return nil
		}) != nil
	}
	return err
}

// Close closes the file.
func (d *DB) Close() error {
	if d.panicLeftLocksHeld {
		return d.File.Close() // bolt.DB.Close would block on the held locks, so the file stays memory-mapped
	}
	return d.recoverPanicAsDamage(d.Bolt.Close)
}

// RenameAndSync renames a file and syncs its directory, so that the new name survives a crash.
func RenameAndSync(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return SyncDirectoryOf(to)
}

// SyncDirectoryOf syncs the directory that contains path.
func SyncDirectoryOf(path string) error {
	if runtime.GOOS == "windows" {
		return nil
	}

	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()

	// Some file systems cannot sync directories.
	if err := dir.Sync(); !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, syscall.EINVAL) {
		return err
	}
	return nil
}

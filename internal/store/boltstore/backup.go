package boltstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"kleeblatt/internal/store/durable"
)

// ErrNotStore means that a file is not recognizable as a store or backup.
var ErrNotStore = errors.New("the file is neither a backup nor a store of kleeblatt")

// InspectedFile holds the records that were read from a backup or store file. It omits the records
// that do not belong in a backup.
type InspectedFile struct {
	Records []durable.Record // the records as of the file's last commit
	// UnlinkedRecords are intact records in pages that damage has disconnected from the tree. Such
	// a page may have been free, so they can be outdated or deleted, and a key can occur more than
	// once.
	UnlinkedRecords []durable.Record
	IsNodeStore     bool // the file is a node's store, not a backup
}

// Inspect reads a store or backup file, whichever cluster it belongs to, for an operator. If the
// error wraps durable.ErrStorageDamaged, the result holds the records that are still intact.
func Inspect(path string) (c InspectedFile, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return c, err
	}
	if !info.Mode().IsRegular() {
		return c, ErrNotStore
	}

	f, err := os.Open(path)
	if err != nil {
		return c, err
	}
	defer f.Close()
	return InspectAt(f, info.Size())
}

// InspectAt is like Inspect, but reads the file's content from f.
func InspectAt(f io.ReaderAt, size int64) (c InspectedFile, err error) {
	add := func(to *[]durable.Record, x durable.Record) {
		if durable.BelongsInBackup(x.Key) {
			*to = append(*to, x)
		} else {
			c.IsNodeStore = true
		}
	}

	r := newReader(f, size)
	// Only an intact file without a records bucket is known to be another program's.
	isStore := r.HasMetaPage() && (r.Err() != nil || r.HasBucket(recordsBucket))
	err = readRecords(r, func(string) error { return nil }, func(x durable.Record) { add(&c.Records, x) })
	if !errors.Is(err, durable.ErrStorageDamaged) {
		return c, err
	}

	excludedKeys := map[string]bool{headerKey: true}
	seen := map[durable.Record]bool{}
	// Ignore unlinked settings records, because outdated settings could let intact events expire.
	excludedKeys[durable.SettingsKey] = true
	for _, x := range c.Records {
		excludedKeys[x.Key] = true
	}

	r.ScanUnlinkedPages(recordsBucket, func(key, value []byte) {
		if x := (durable.Record{Key: string(key), Value: string(value)}); !excludedKeys[x.Key] && !seen[x] {
			seen[x] = true
			add(&c.UnlinkedRecords, x)
		}
	})

	if !isStore && !c.IsNodeStore && len(c.Records)+len(c.UnlinkedRecords) == 0 {
		return c, ErrNotStore
	}
	return c, err
}

// CheckBackupDestination returns an error unless a backup with these records may be written to
// path. A backup may replace an empty file or an intact backup, but an empty backup may not replace
// one that has records.
func CheckBackupDestination(path string, records []durable.Record) error {
	lockPath := filepath.Join(filepath.Dir(path), "lock")
	if _, err := os.Lstat(lockPath); err == nil && strings.HasPrefix(filepath.Base(path), FileName) {
		return fmt.Errorf("%s is reserved for the store of the node that uses this data directory: choose another name",
			path)
	}

	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && info.Mode().IsRegular() && info.Size() == 0) {
		return nil
	} else if err != nil {
		return err
	}

	const remedy = "choose another name, or remove it first"
	switch old, err := Inspect(path); {
	case errors.Is(err, ErrNotStore):
		return fmt.Errorf("%s exists and is not a backup: %s", path, remedy)
	case old.IsNodeStore:
		return fmt.Errorf("%s is the store of a node, not a backup: choose another name", path)
	case err != nil:
		return fmt.Errorf("%s exists and is not an intact backup: %w: %s", path, err, remedy)
	case durable.IsEmptyBackup(records) && !durable.IsEmptyBackup(old.Records):
		return fmt.Errorf("the node has no records, and %s has %d: restore it, %s",
			path, durable.CountDataRecords(old.Records), remedy)
	}
	return nil
}

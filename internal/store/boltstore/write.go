package boltstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	bolt "go.etcd.io/bbolt"

	"kleeblatt/internal/base/boltfile"
	"kleeblatt/internal/store/durable"
)

// maxTransactionBytes is how many bytes of records one transaction writes when a new file is
// filled. It is limited because bbolt holds a whole transaction in memory.
const maxTransactionBytes = 4 << 20

// database is an open store file.
type database struct {
	*boltfile.DB
	allocatedBytes     int64 // the offset up to which the file is known to have disk blocks
	largestRecordBytes int64 // at least the size of the largest record
	isSynced           bool  // an fsync has succeeded for the content that transactions read
}

// openDatabase opens a bbolt file. The file must be new or have passed the checks of Read, because
// bbolt is not safe on damaged files.
func openDatabase(path string, noSync bool) (*database, error) {
	return openWithOptions(os.OpenFile, path, noSync)
}

// openWithOptions is like open, but obtains the file by calling openFile. Closing the database
// closes that file.
func openWithOptions(
	openFile func(string, int, os.FileMode) (*os.File, error),
	path string,
	noSync bool,
) (*database, error) {
	options := boltfile.Options{ErrDamaged: durable.ErrStorageDamaged, NoSync: noSync, OpenFile: openFile}
	db, err := boltfile.Open(path, options)
	if err != nil {
		return nil, err
	}
	return &database{DB: db}, nil
}

// commitToBucket commits changes to a bucket. fill is the fraction of each page that bbolt fills
// before it splits the page.
func (d *database) commitToBucket(bucket string, changes []durable.Record, fill float64) error {
	if err := d.syncOpenedFile(); err != nil {
		return err
	}

	id := -1
	err := d.Update(func(tx *bolt.Tx) error {
		id = tx.ID()
		b, err := tx.CreateBucketIfNotExists([]byte(bucket))
		for i := 0; i < len(changes) && err == nil; i++ {
			b.FillPercent = fill
			if changes[i].Value == "" {
				err = b.Delete([]byte(changes[i].Key))
			} else {
				err = b.Put(encodeWithChecksum(changes[i]))
			}
		}
		return err
	})

	if isVolumeFull(err) {
		if last, errRead := d.lastTransactionID(); errRead != nil || last == id {
			// The transaction is readable but not on disk. The cause is not wrapped, so that the
			// store closes the file.
			return fmt.Errorf("fsync has failed (%v): free space on the volume or the device behind it", err)
		}
	}
	return err
}

func (d *database) lastTransactionID() (id int, err error) {
	err = d.View(func(tx *bolt.Tx) error {
		id = tx.ID()
		return nil
	})
	return id, err
}

// syncOpenedFile makes sure that the disk has the content with which the file was opened. After a
// crash or a failed fsync, the file's name and its last meta page may be only in the kernel's
// cache. The page is written again, because Linux marks it as clean when an fsync fails. bbolt has
// synced all other pages before it wrote that one.
func (d *database) syncOpenedFile() error {
	if d.isSynced || d.Bolt.NoSync {
		return nil
	}

	id, err := d.lastTransactionID()
	if err != nil {
		return err
	}

	// Transactions alternate between two meta pages.
	page := make([]byte, boltfile.PageSize)
	offset := int64(id%2) * boltfile.PageSize
	if _, err := d.File.ReadAt(page, offset); err != nil {
		return err
	}
	if _, err := d.File.WriteAt(page, offset); err != nil {
		return err
	}
	if err := d.File.Sync(); err != nil {
		return err
	}

	err = boltfile.SyncDirectoryOf(d.File.Name())
	d.isSynced = err == nil
	return err
}

// Write atomically creates or replaces a file with records that are sorted by key. progress, which
// may be nil, gets the number of records written so far.
func Write(path, cluster string, records []durable.Record, progress func(written int)) error {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	f.Close()

	err = createStoreFile(f.Name(), headerRecord(durable.FormatVersion, cluster), records, progress)
	if err == nil {
		err = boltfile.RenameAndSync(f.Name(), path)
	}
	if err != nil {
		os.Remove(f.Name())
	}
	return err
}

// createStoreFile fills and syncs a file that is empty or does not exist.
func createStoreFile(path string, header durable.Record, records []durable.Record, progress func(int)) error {
	d, err := openDatabase(path, true)
	if err != nil {
		return err
	}

	err = d.writeInitialRecords(header, records, progress)
	if err == nil {
		err = d.File.Sync()
	}
	return errors.Join(err, d.Close())
}

// writeInitialRecords writes the header and the records to an empty database.
func (d *database) writeInitialRecords(header durable.Record, records []durable.Record, progress func(int)) error {
	err := d.commitToBucket(metaBucket, []durable.Record{header}, 1)
	if err == nil {
		err = d.commitToBucket(recordsBucket, nil, 1)
	}

	for done := 0; done < len(records) && err == nil; {
		from := done
		for bytes := 0; done < len(records) && bytes < maxTransactionBytes; done++ {
			bytes += len(records[done].Key) + len(records[done].Value)
		}

		err = d.commitToBucket(recordsBucket, records[from:done], denseFill)
		if progress != nil {
			progress(done)
		}
	}
	return err
}

package outbox

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"syscall"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"kleeblatt/internal/base/boltfile"
	"kleeblatt/internal/base/errno"
	sender "kleeblatt/internal/client/outbox"
)

// pageFillFraction is the fraction of a page that bbolt fills before it splits it. It is high
// because records are only appended.
const pageFillFraction = 0.95

var errOverwritten = errors.New("it was overwritten or truncated while it was open")

// store is the sender.Store in a bbolt file.
type store struct {
	path      string // absolute
	db        *boltfile.DB
	fileInfo  fs.FileInfo
	txID      int   // of the last commit
	damageErr error // once set, the file is no longer used
}

// openStore checks and opens the file at path, or creates it.
func openStore(path string, o fileOwner) (*store, error) {
	s := &store{path: path}
	return s, s.wrapError(s.open(o))
}

func (s *store) open(o fileOwner) error {
	path, err := filepath.Abs(s.path)
	if err != nil {
		return err
	}
	s.path = path
	err = readIntactRecords(path, o, func(sender.Record) {})
	if errors.Is(err, fs.ErrNotExist) {
		err = createEmptyFile(path, o)
	}
	if err != nil {
		return err
	}
	s.db, err = boltfile.Open(path, boltfile.Options{ErrDamaged: ErrDamaged})
	if err != nil {
		return err
	}

	// A crash may have come between a rewrite and the sync of the new file's name.
	boltfile.SyncDirectoryOf(path)

	err = s.adoptFile()
	if err == nil && s.isReplaced() { // the holder of the lock has rewritten it while Open waited
		err = bolterrors.ErrTimeout
	}
	if err != nil {
		s.db.Close()
	}
	return err
}

// adoptFile notes the state of the open file, so that changes by other programs are noticed.
func (s *store) adoptFile() (err error) {
	s.fileInfo, err = s.db.File.Stat()
	return errors.Join(err, s.readTxID())
}

// isReplaced reports whether the path no longer names the open file.
func (s *store) isReplaced() bool {
	info, err := os.Stat(s.path)
	return errors.Is(err, fs.ErrNotExist) || (err == nil && !os.SameFile(info, s.fileInfo))
}

func (s *store) readTxID() error {
	return s.db.View(func(tx *bolt.Tx) error {
		s.txID = tx.ID()
		return nil
	})
}

// checkUnchanged fails if another program has written to the file. bbolt would combine its list of
// free pages with the other content.
func (s *store) checkUnchanged(tx *bolt.Tx) error {
	isUnchanged := tx.ID() == s.txID
	if tx.Writable() {
		info, err := s.db.File.Stat()
		isUnchanged = tx.ID() == s.txID+1 && (err != nil || info.Size() >= tx.Size())
	}
	if !isUnchanged {
		return errOverwritten
	}
	return nil
}

// readLastMeta returns the start of the meta page of the last commit. The next commit writes the
// other meta page.
func (s *store) readLastMeta() (meta [128]byte, err error) {
	_, err = s.db.File.ReadAt(meta[:], int64(s.txID%2)*boltfile.PageSize)
	return meta, err
}

// wrapError adds the file's name to an error, and maps it to the errors of this package.
func (s *store) wrapError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, bolterrors.ErrTimeout):
		err = fmt.Errorf("%w: only one outbox at a time may use it", ErrLocked)
	case errno.Is(err, syscall.ENOSPC, syscall.EDQUOT):
		err = fmt.Errorf("%w: %w; free some disk space", ErrFull, err)
	}
	return fmt.Errorf("outbox %s: %w", s.path, err)
}

// runTransaction runs a transaction, unless the file is known to be damaged.
func (s *store) runTransaction(transact func(func(*bolt.Tx) error) error, f func(*bolt.Bucket) error) error {
	if s.damageErr != nil {
		return s.damageErr
	}
	isWrite := false
	var lastMeta [128]byte
	err := transact(func(tx *bolt.Tx) error {
		isWrite = tx.Writable()
		if err := s.checkUnchanged(tx); err != nil {
			return err
		}
		if isWrite {
			lastMeta, _ = s.readLastMeta() // after a failure, the comparison below fails
		}
		return f(tx.Bucket([]byte(recordsBucket)))
	})
	if isWrite && err == nil {
		// a copy was restored during the transaction
		if meta, readErr := s.readLastMeta(); readErr != nil || meta != lastMeta {
			err = fmt.Errorf("%w (%v)", ErrDamaged, cmp.Or(readErr, errOverwritten))
		}
		s.txID++
	} else if isWrite && !errors.Is(err, ErrDamaged) { // a commit that fails in its last sync is visible nonetheless
		err = errors.Join(err, s.readTxID())
	}
	if errors.Is(err, ErrDamaged) {
		s.damageErr = fmt.Errorf("%w; close the outbox, and open it with Options.Repair", s.wrapError(err))
		return s.damageErr
	}
	return s.wrapError(err)
}

func (s *store) Put(records ...sender.Record) error {
	return s.runTransaction(s.db.Update, func(b *bolt.Bucket) error {
		// A write to a deleted file would succeed, and the record would be lost at the next start.
		if s.isReplaced() {
			return errors.New("it was deleted or replaced while it was open")
		}

		meta := metaOf(b)
		for _, r := range records {
			if err := errors.Join(putRecord(b, r), meta.Delete(failureKey(r.Seq))); err != nil {
				return err
			}
		}
		return nil
	})
}

func putRecord(b *bolt.Bucket, r sender.Record) error {
	b.FillPercent = pageFillFraction
	key := encodeSeq(r.Seq)
	return b.Put(key, boltfile.AddChecksum(key, encodeRecord(r)))
}

func (s *store) Delete(seqs []uint64) error {
	err := s.runTransaction(s.db.Update, func(b *bolt.Bucket) error {
		meta := metaOf(b)
		for _, seq := range seqs {
			if err := errors.Join(b.Delete(encodeSeq(seq)), meta.Delete(failureKey(seq))); err != nil {
				return err
			}
		}
		return nil
	})

	if err == nil && s.db.ShrinkIfMostlyFree(func() int64 { return math.MaxInt64 }) {
		s.adoptFile() // after a failure, the next write reports a changed file
	}
	return err
}

func (s *store) FirstAtOrAfter(seq uint64) (r sender.Record, found bool, err error) {
	err = s.runTransaction(s.db.View, func(b *bolt.Bucket) error {
		key, checksummed := b.Cursor().Seek(encodeSeq(seq))
		if key == nil {
			return nil
		}
		value, _ := boltfile.VerifyChecksum(key, checksummed)
		r, found = decodeRecord(key, value)
		if !found {
			return errors.New("a record has a wrong checksum")
		}
		return nil
	})
	return r, found, err
}

func metaOf(records *bolt.Bucket) *bolt.Bucket { return records.Tx().Bucket([]byte(metaBucket)) }

func (s *store) PutFailure(seq uint64, recordKey string, f sender.Failure) error {
	return s.runTransaction(s.db.Update, func(b *bolt.Bucket) error {
		key := failureKey(seq)
		value, _ := json.Marshal(storedFailure{recordKey, f.URI, f.Message})
		return metaOf(b).Put(key, boltfile.AddChecksum(key, value))
	})
}

func (s *store) Failures() (map[string]sender.Failure, error) {
	failures := map[string]sender.Failure{}
	return failures, s.runTransaction(s.db.View, func(b *bolt.Bucket) error {
		return metaOf(b).ForEach(func(key, checksummed []byte) error {
			var f storedFailure
			value, _ := boltfile.VerifyChecksum(key, checksummed)
			if bytes.HasPrefix(key, []byte(failurePrefix)) && json.Unmarshal(value, &f) == nil {
				failures[f.Key] = sender.Failure{URI: f.URI, Message: f.Message}
			}
			return nil
		})
	})
}

func (s *store) Close() error { return s.wrapError(s.db.Close()) }

package boltstore

import (
	"encoding/binary"
	"fmt"
	"io"

	"kleeblatt/internal/base/boltfile"
	"kleeblatt/internal/store/durable"
)

// Read reads and checks a file. It first calls the function accept with the cluster identity from
// the file's header. Unless accept returns an error, Read then calls the function each for every
// intact record. The error wraps durable.ErrStorageDamaged if the file is damaged, and
// durable.ErrStorageUnreadable if that is unknown because reading has failed.
func Read(path string, accept func(cluster string) error, each func(durable.Record)) error {
	f, size, err := openForReading(path)
	if err != nil {
		return err
	}
	defer f.Close()

	return readStoreFile(f, size, accept, each)
}

func newReader(file io.ReaderAt, size int64) *boltfile.Reader {
	return boltfile.NewReader(file, size, durable.ErrStorageDamaged)
}

func readStoreFile(file io.ReaderAt, size int64, accept func(string) error, each func(durable.Record)) error {
	watched := &watchedReader{file: file}
	err := readRecords(newReader(watched, size), accept, each)
	if watched.err != nil {
		return unreadable(watched.err)
	}
	return err
}

func readRecords(r *boltfile.Reader, accept func(string) error, each func(durable.Record)) error {
	if !r.HasMetaPage() {
		return r.Err()
	}

	var header []byte
	r.VisitBucket(metaBucket, func(key, value []byte) {
		if string(key) == headerKey {
			header = value
		}
	})

	if len(header) < 4 {
		r.RecordDamage("it has no header")
		return r.CheckPageAccounting()
	}
	if format := binary.BigEndian.Uint32(header); format != durable.FormatVersion {
		return fmt.Errorf("the store has format %d, and this version of kleeblatt reads only format %d",
			format, durable.FormatVersion)
	}
	if err := accept(string(header[4:])); err != nil {
		return err
	}

	r.VisitBucket(recordsBucket, func(key, value []byte) {
		each(durable.Record{Key: string(key), Value: string(value)})
	})
	return r.CheckPageAccounting()
}

package outbox

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"

	sender "kleeblatt/internal/client/outbox"
)

// TestStoreRecoversFromFailedWrites makes writes fail by replacing the store's file descriptor with
// a read-only one.
func TestStoreRecoversFromFailedWrites(t *testing.T) {
	path := newPath(t)
	must(0, os.WriteFile(path, writeRecords(t, 3), 0o600))
	s := must(openStore(path, testOwner))
	record := sender.Record{Seq: 3, Key: strings.Repeat("0a", 16), StoredAt: time.Now(), Value: []byte("3")}
	fd := int(s.db.File.Fd())
	writable := must(syscall.Dup(fd))
	readOnly := must(os.Open(path))
	defer readOnly.Close()

	must(0, syscall.Dup3(int(readOnly.Fd()), fd, syscall.O_CLOEXEC))
	err := s.Put(record)
	if err == nil {
		t.Fatal("Put succeeded on a read-only file, want an error")
	}
	if errors.Is(err, ErrDamaged) {
		t.Errorf("a failed write was reported as damage: %v", err)
	}
	if !strings.Contains(err.Error(), path) {
		t.Errorf("a failed write returned %v, want an error with the path", err)
	}

	onFullDisk := func(func(*bolt.Tx) error) error {
		return &fs.PathError{Op: "write", Path: path, Err: syscall.ENOSPC}
	}
	if err := s.runTransaction(onFullDisk, nil); !errors.Is(err, ErrFull) {
		t.Errorf("a transaction on a full disk returned %v, want ErrFull", err)
	}

	must(0, errors.Join(syscall.Dup3(writable, fd, syscall.O_CLOEXEC), syscall.Close(writable)))
	must(0, errors.Join(s.Put(record), s.Close()))
	if s := open(t, dialOffline(t), path, anonymous).Status(); s.Pending != 4 {
		t.Errorf("%d records are pending after the disk has recovered, want 4", s.Pending)
	}
}

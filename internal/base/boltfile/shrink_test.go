package boltfile

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

var errTestDamage = errors.New("damaged")

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func unlimited() int64 { return math.MaxInt64 }

func put(t *testing.T, d *DB, key string, size int) {
	t.Helper()
	check(t, d.Update(func(tx *bolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists([]byte("b"))
		if err != nil {
			return err
		}
		return b.Put([]byte(key), AddChecksum([]byte(key), make([]byte, size)))
	}))
}

// openMostlyFree returns a file that has the record "kept", and many free pages.
func openMostlyFree(t *testing.T, path string) *DB {
	d, err := Open(path, Options{ErrDamaged: errTestDamage, NoSync: true})
	check(t, err)
	t.Cleanup(func() { d.Close() })

	put(t, d, "kept", minShrinkBytes+PageSize)
	put(t, d, "kept", 10)
	return d
}

// keysIn returns the keys of an intact file, joined in their order.
func keysIn(t *testing.T, path string) (keys string) {
	f, err := os.Open(path)
	check(t, err)
	defer f.Close()
	info, err := f.Stat()
	check(t, err)

	r := NewReader(f, info.Size(), errTestDamage)
	r.VisitBucket("b", func(key, _ []byte) { keys += string(key) + " " })
	check(t, r.CheckPageAccounting())
	return keys
}

func TestShrink(t *testing.T) {
	usual := canRenameOpenFiles
	defer func() { canRenameOpenFiles = usual }()
	for _, canRenameOpenFiles = range []bool{usual, false} {
		path := filepath.Join(t.TempDir(), "db")
		d := openMostlyFree(t, path)

		if !d.ShrinkIfMostlyFree(unlimited) {
			t.Fatal("a mostly free file was not rewritten")
		}
		put(t, d, "later", 10)

		if got := keysIn(t, path); got != "kept later " {
			t.Errorf("the file has the keys %q, want kept and later", got)
		}
		if info, err := os.Stat(path); err != nil || info.Size() > 1<<20 {
			t.Errorf("the file is still large: %+v, %v", info, err)
		}
		if d.ShrinkIfMostlyFree(unlimited) {
			t.Error("a compact file was rewritten")
		}
	}
}

func TestShrinkKeepsTheLock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	openMostlyFree(t, path).ShrinkIfMostlyFree(unlimited)

	if _, err := Open(path, Options{ErrDamaged: errTestDamage}); !errors.Is(err, bolterrors.ErrTimeout) {
		t.Errorf("opening the file again gave the error %v, want a timeout", err)
	}
}

func TestFailedShrinkKeepsTheFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	d := openMostlyFree(t, path)
	if d.ShrinkIfMostlyFree(func() int64 { return 0 }) {
		t.Error("the file was rewritten on a full volume")
	}

	check(t, os.MkdirAll(filepath.Join(path+copySuffix, "obstacle"), 0o700))
	if d.ShrinkIfMostlyFree(unlimited) {
		t.Error("the file was replaced without a copy")
	}
	put(t, d, "later", 10)
	if got := keysIn(t, path); got != "kept later " {
		t.Errorf("the file has the keys %q, want kept and later", got)
	}

	check(t, os.RemoveAll(path+copySuffix))
	commits := 1
	for ; commits < 2*shrinkRetryCommits && !d.ShrinkIfMostlyFree(unlimited); commits++ {
		put(t, d, "later", 10)
	}
	if commits != shrinkRetryCommits {
		t.Errorf("the next attempt came after %d commits, want %d", commits, shrinkRetryCommits)
	}
}

func TestShrinkLeavesDamageVisible(t *testing.T) {
	d := openMostlyFree(t, filepath.Join(t.TempDir(), "db"))
	check(t, d.Update(func(tx *bolt.Tx) error {
		return tx.Bucket([]byte("b")).Put([]byte("k"), []byte("no checksum"))
	}))

	if d.ShrinkIfMostlyFree(unlimited) {
		t.Error("a damaged file was rewritten")
	}
}

func TestShrinkKeepsASymbolicLink(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("symbolic links need a privilege")
	}
	path := filepath.Join(t.TempDir(), "link")
	check(t, os.Symlink(filepath.Join(t.TempDir(), "db"), path))

	if openMostlyFree(t, path).ShrinkIfMostlyFree(unlimited) {
		t.Error("the link was replaced with a file")
	}
}

func TestOpenRemovesAnInterruptedCopy(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	check(t, os.WriteFile(path+copySuffix, []byte("half a copy"), 0o600))

	openMostlyFree(t, path)

	if _, err := os.Stat(path + copySuffix); err == nil {
		t.Error("the copy still exists")
	}
}

package boltstore

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/base/boltfile"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/testutil"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func load(t testing.TB, dir, cluster string) (s *Store, records []durable.Record, err error) {
	s = New(dir, cluster)
	t.Cleanup(s.Close)
	err = s.Load(func(r durable.Record) { records = append(records, r) })
	return s, records, err
}

// unsynced opens the file of a store without fsync, which would dominate the time of a test with
// many commits.
func unsynced(t testing.TB, s *Store) *Store {
	check(t, s.openForCommit())
	s.db.Bolt.NoSync = true
	s.db.Bolt.NoGrowSync = false
	return s
}

// randomChanges returns a commit to some of a number of keys. A few values need overflow pages.
func randomChanges(r *rand.Rand, keys, changes int, deletes float64) (records []durable.Record) {
	for _, key := range r.Perm(keys)[:changes] {
		size := 1 + r.IntN(200)
		if r.Float64() < deletes {
			size = 0
		} else if r.IntN(50) == 0 {
			size = 9000
		}
		records = append(records,
			durable.Record{Key: fmt.Sprint("key", key), Value: strings.Repeat(string(rune('a'+r.IntN(26))), size)})
	}
	return durable.SortByKey(records)
}

// sample returns a file with several levels of pages and a free list, and every record that it has
// ever had.
func sample(t testing.TB) (file []byte, current []durable.Record, ever map[durable.Record]bool) {
	dir := t.TempDir()
	r := rand.New(rand.NewPCG(1, 1))
	ever = map[durable.Record]bool{}
	s := unsynced(t, New(dir, "c1"))
	for range 4 {
		changes := randomChanges(r, 200, 80, 0.2)
		check(t, s.Commit(changes))
		for _, c := range changes {
			ever[c] = true
		}
	}
	s.Close()
	_, current, err := load(t, dir, "c1")
	check(t, err)
	file, err = os.ReadFile(s.path)
	check(t, err)
	return file, current, ever
}

func acceptAll(string) error { return nil }

// The reader must accept every file that bbolt writes, through splits, merges, and an empty bucket.
func TestStoreMatchesModel(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := rand.New(rand.NewPCG(2, 2))
	model := new(durable.MemoryStorage)
	s := unsynced(t, New(dir, "c1"))
	for i := range testutil.Workload(90, 30) {
		changes := randomChanges(r, 4000, []int{1, 30, 300, 4000}[r.IntN(4)], []float64{0, 0.5, 0.98, 1}[r.IntN(4)])
		if i%30 == 29 {
			changes = slices.DeleteFunc(changes, func(c durable.Record) bool { return c.Value == "" })
			check(t, errors.Join(s.Replace(changes, false), model.Replace(changes, false)))
			unsynced(t, s)
		} else {
			check(t, errors.Join(s.Commit(changes), model.Commit(changes)))
		}
		if _, got, err := load(t, dir, "c1"); err != nil || !slices.Equal(got, model.Records()) {
			t.Fatalf("after commit %d the file has %d records instead of %d: %v",
				i, len(got), len(model.Records()), err)
		}
	}
}

// Each flipped bit is either reported or harmless, also for later commits. No record is ever
// altered.
func TestFlippedBits(t *testing.T) {
	t.Parallel()
	file, current, ever := sample(t)
	dir := t.TempDir()
	r := rand.New(rand.NewPCG(3, 3))
	reported := 0
	for i := range 1500 {
		at, bit := r.IntN(len(file)/boltfile.PageSize)*boltfile.PageSize+
			r.IntN([]int{16, 64, 400, boltfile.PageSize}[i%4]), byte(1)<<r.IntN(8)
		file[at] ^= bit
		var got []durable.Record
		err := readStoreFile(bytes.NewReader(file), int64(len(file)), acceptAll, func(r durable.Record) {
			got = append(got, r)
		})
		switch {
		case slices.ContainsFunc(got, func(r durable.Record) bool { return !ever[r] }):
			t.Fatalf("byte %d: a record was altered", at)
		case err != nil:
			reported++
		case !slices.Equal(got, current):
			t.Fatalf("byte %d: records were lost silently", at)
		case i%40 < 2:
			check(t, os.WriteFile(filepath.Join(dir, FileName), file, 0o600))
			s, _, _ := load(t, dir, "c1")
			check(t, unsynced(t, s).Commit(randomChanges(r, 200, 200, 0.3)))
			s.Close()
			_, _, err = load(t, dir, "c1")
			check(t, err)
		}
		file[at] ^= bit
	}
	if reported < 100 {
		t.Errorf("only %d flips hit anything", reported)
	}
}

func TestUnusableFilesAreSetAside(t *testing.T) {
	t.Parallel()
	file, current, _ := sample(t)
	flipped := bytes.ReplaceAll(file, []byte(current[7].Key), []byte(strings.ToUpper(current[7].Key)))
	later := filepath.Join(t.TempDir(), "later")
	check(t, createStoreFile(later, headerRecord(durable.FormatVersion+1, "c1"), current, nil))
	laterFile, _ := os.ReadFile(later)
	dir := t.TempDir()
	for i, c := range []struct {
		name, cluster, cause string
		file                 []byte
		atLeast, atMost      int
	}{
		{"empty", "c1", "damaged", nil, 0, 0},
		{"truncated", "c1", "truncated", file[:5*boltfile.PageSize+100], 0, len(current) - 1},
		{"text", "c1", "damaged", bytes.Repeat([]byte("text"), 9000), 0, 0},
		{"altered key", "c1", "damaged", flipped, len(current) * 9 / 10, len(current) - 1},
		{"other cluster", "c2", "another identity", file, 0, 0},
		{"no secret", "", "another identity", file, 0, 0},
		{"later format", "c1", "format 2", laterFile, 0, 0},
	} {
		check(t, os.WriteFile(filepath.Join(dir, FileName), c.file, 0o600))
		s, got, err := load(t, dir, c.cluster)
		if err == nil || !strings.Contains(err.Error(), c.cause) || len(got) < c.atLeast || len(got) > c.atMost {
			t.Fatalf("%s: %d records, %v", c.name, len(got), err)
		}
		check(t, s.Replace(current[:3], true))
		aside, err := os.ReadFile(filepath.Join(dir, fmt.Sprint(setAsideFilePrefix, i+1)))
		files, _ := os.ReadDir(dir)
		if err != nil || !bytes.Equal(aside, c.file) || len(files) != 1+min(i+1, MaxSetAsideFiles) {
			t.Errorf("%s: the directory has %v: %v", c.name, files, err)
		}
		_, got, err = load(t, dir, c.cluster)
		if err != nil || !slices.Equal(got, current[:3]) {
			t.Errorf("%s: the new file has %d records: %v", c.name, len(got), err)
		}
	}
}

func TestStoreWithoutIdentityIsAdoptedOnce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	records := []durable.Record{{Key: "k", Value: "v"}}
	check(t, Write(filepath.Join(dir, FileName), "", records, nil))
	s, got, err := load(t, dir, "c1")
	if err != nil || !slices.Equal(got, records) {
		t.Fatalf("loading a store without an identity gave %v (error %v), want %v", got, err, records)
	}
	check(t, s.Commit(nil))
	_, got, err = load(t, dir, "c2")
	if !errors.Is(err, errOtherCluster) || got != nil {
		t.Errorf("loading the adopted store in another cluster gave %v and error %v, want only %v",
			got, err, errOtherCluster)
	}
}

func TestDamageWhileOpen(t *testing.T) {
	t.Parallel()
	file, current, _ := sample(t)
	overwrite := func(from int) func(*Store) error {
		return func(s *Store) error {
			_, err := s.db.File.WriteAt(bytes.Repeat([]byte{0xA5}, len(file)-from), int64(from))
			return err
		}
	}
	// Truncation during a commit escapes the check of the size, so bbolt faults on its mapping.
	fault := func(size int64) func(*Store) error {
		return func(s *Store) error {
			err := s.db.File.Truncate(size)
			s.lastFileInfo, _ = s.db.File.Stat()
			return err
		}
	}
	for name, damage := range map[string]func(*Store) error{
		"pages": overwrite(2 * boltfile.PageSize), "everything": overwrite(0),
		"fault in a page": fault(2 * boltfile.PageSize), "fault in a meta page": fault(0),
		"truncated": func(s *Store) error { return os.Truncate(s.path, 3*boltfile.PageSize) },
		"deleted":   func(s *Store) error { return os.Remove(s.path) },
	} {
		dir := t.TempDir()
		check(t, os.WriteFile(filepath.Join(dir, FileName), file, 0o600))
		s, _, _ := load(t, dir, "c1")
		if err := damage(unsynced(t, s)); err != nil {
			t.Logf("%s: this system prevents it: %v", name, err)
			continue
		}
		if err := s.Commit(current); !errors.Is(err, durable.ErrStorageDamaged) {
			t.Errorf("%s: the commit returns %v", name, err)
		}
		check(t, s.Replace(current[1:], true))
		check(t, s.Commit(current[:1]))
		if _, got, err := load(t, dir, "c1"); err != nil || !slices.Equal(got, current) {
			t.Errorf("%s: %d records, %v", name, len(got), err)
		}
	}
}

func TestCommitSucceedsOnceTheDirectoryExists(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "later")
	records := []durable.Record{{Key: "k", Value: "v"}}
	s, _, err := load(t, dir, "c1")
	check(t, err)
	if err := s.Commit(records); err == nil || errors.Is(err, durable.ErrStorageDamaged) {
		t.Fatal(err)
	}
	check(t, os.Mkdir(dir, 0o700))
	check(t, s.Commit(records))
}

func FuzzRead(f *testing.F) {
	path := filepath.Join(f.TempDir(), FileName)
	check(f, Write(path, "c1", randomChanges(rand.New(rand.NewPCG(4, 4)), 40, 40, 0), nil))
	file, _ := os.ReadFile(path)
	f.Add(file)
	f.Fuzz(func(t *testing.T, file []byte) {
		readStoreFile(bytes.NewReader(file), int64(len(file)), acceptAll, func(r durable.Record) {
			if len(r.Key)+len(r.Value) > len(file) {
				t.Error("a record is larger than the file")
			}
		})
	})
}

func TestLargeDeletionShrinksTheFile(t *testing.T) {
	dir := t.TempDir()
	s := unsynced(t, New(dir, "c1"))
	var bulk, deletions []durable.Record
	for i := range 1200 {
		key := fmt.Sprintf("bulk%04d", i)
		bulk = append(bulk, durable.Record{Key: key, Value: strings.Repeat("x", 10_000)})
		deletions = append(deletions, durable.Record{Key: key})
	}
	later := durable.Record{Key: "later", Value: "1"}
	check(t, s.Commit(bulk))

	check(t, s.Commit(deletions[1:]))
	check(t, s.Commit([]durable.Record{later}))

	if s.Size() > 1<<20 {
		t.Errorf("the file has %d bytes after the deletion, want at most 1 MiB", s.Size())
	}
	s.Close()
	_, got, err := load(t, dir, "c1")
	check(t, err)
	if !slices.Equal(got, []durable.Record{bulk[0], later}) {
		t.Errorf("the file has %d records, want the one that was kept and the later one", len(got))
	}
	if _, _, err := load(t, dir, "c2"); !errors.Is(err, errOtherCluster) {
		t.Errorf("another cluster got the error %v, want a refusal", err)
	}
}

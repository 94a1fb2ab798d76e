package boltstore

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"kleeblatt/internal/base/boltfile"
	"kleeblatt/internal/store/durable"
)

func TestTruncatedFileIsScannedOnlyOnRequest(t *testing.T) {
	t.Parallel()
	file, current, ever := sample(t)
	dir := t.TempDir()
	path := filepath.Join(dir, FileName)
	for cut := 3 * boltfile.PageSize; cut < len(bytes.TrimRight(file, "\x00")); cut += 3*boltfile.PageSize + 500 {
		check(t, os.WriteFile(path, file[:cut], 0o600))
		_, loaded, _ := load(t, dir, "c1")
		if slices.ContainsFunc(loaded, func(r durable.Record) bool { return !slices.Contains(current, r) }) {
			t.Fatalf("%d bytes: a start loads an old record", cut)
		}
		c, err := Inspect(path)
		found := append(c.Records, c.UnlinkedRecords...)
		if !errors.Is(err, durable.ErrStorageDamaged) || slices.ContainsFunc(found, func(r durable.Record) bool {
			return !ever[r]
		}) {
			t.Fatalf("%d bytes: a record was altered, or the error is %v", cut, err)
		}
		missing := 0
		for _, r := range current {
			if key, checksummed := encodeWithChecksum(r); bytes.Contains(file[:cut], slices.Concat(key, checksummed)) &&
				!slices.Contains(found, r) {
				missing++
			}
		}
		if missing > len(current)/20 { // a copy can be in a free page whose beginning was reused
			t.Errorf("%d bytes: %d intact records are missing", cut, missing)
		}
	}
}

func TestWriteErrorsNameTheirRemedy(t *testing.T) {
	for err, remedy := range map[error]string{
		syscall.ENOSPC: "free space",
		syscall.EACCES: "node's user",
		syscall.EROFS:  "mount",
	} {
		if got := New("data", "").describeError(fmt.Errorf("write: %w", err)); !errors.Is(got, err) ||
			!strings.Contains(got.Error(), remedy) {
			t.Errorf("%v lacks %q", got, remedy)
		}
	}
}

func FuzzScan(f *testing.F) {
	file, _, _ := sample(f)
	f.Add(file[:6*boltfile.PageSize+100])
	f.Fuzz(func(t *testing.T, file []byte) {
		newReader(bytes.NewReader(file), int64(len(file))).ScanUnlinkedPages(recordsBucket, func(key, value []byte) {
			if len(key)+len(value) > len(file) {
				t.Error("a record is larger than the file")
			}
		})
	})
}

func TestStreamIsAStoreWithoutPadding(t *testing.T) {
	t.Parallel()
	_, records, _ := sample(t)
	var stream bytes.Buffer
	check(t, WriteTo(&stream, "c1", durable.SortByKey(slices.Clone(records)), nil))
	for size := stream.Len() - 1; size >= 0; size -= boltfile.PageSize - 1 {
		if _, err := InspectAt(bytes.NewReader(stream.Bytes()[:size]), int64(size)); err == nil {
			t.Fatalf("%d of %d bytes pass as a whole backup", size, stream.Len())
		}
	}
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, FileName), stream.Bytes(), 0o600))
	s, loaded, err := load(t, dir, "c1")
	if err != nil || !slices.Equal(loaded, records) {
		t.Fatalf("loaded %d of %d records: %v", len(loaded), len(records), err)
	}
	check(t, s.Commit(records[:1]))
}

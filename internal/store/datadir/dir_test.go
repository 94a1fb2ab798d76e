package datadir

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip/swim"
	"kleeblatt/internal/testing/testutil"
)

func open(t *testing.T, dir, name string) *Dir {
	t.Helper()
	d, err := Open(dir, name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// Epochs increase across restarts, even if the clock goes back or the cluster knows a higher one.
func TestEpochs(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "data")
	now := time.UnixMilli(1_700_000_000_000)
	d := open(t, dir, "n1")
	last := uint64(0)
	for i, c := range []struct {
		known uint64
		at    time.Time
		want  uint64
	}{
		{0, now, 1_700_000_000_000},
		{0, now, 1_700_000_000_001},
		{0, now.Add(-time.Hour), 1_700_000_000_002},
		{0, time.UnixMilli(-5), 1_700_000_000_003},
		{1_800_000_000_000, now, 1_800_000_000_001},
		{7, now, 1_800_000_000_002},
		{0, time.UnixMilli(1_900_000_000_000), 1_900_000_000_000},
	} {
		got, err := d.NextEpoch(c.known, c.at)
		if err != nil || got != c.want || got <= last || got <= c.known {
			t.Fatalf("step %d: %d, %v; want %d", i, got, err, c.want)
		}
		last = got
		if storedName, err := os.ReadFile(filepath.Join(dir, identityFile)); err != nil ||
			!strings.Contains(string(storedName), "name n1\n") {
			t.Fatalf("on disk: %q, %v", storedName, err)
		}
		if i%2 == 1 { // a restart
			d.Close()
			d = open(t, dir, "n1")
		}
	}
	files, _ := os.ReadDir(dir)
	if len(files) != 2 {
		t.Errorf("left in the directory: %v", files)
	}
}

func TestEpochsWithoutDirectory(t *testing.T) {
	d := open(t, "", "n1")
	now := time.UnixMilli(1000)
	for _, want := range []uint64{1000, 1001, 1002} {
		if got, err := d.NextEpoch(0, now); got != want || err != nil {
			t.Errorf("%d, %v; want %d", got, err, want)
		}
	}
	if _, err := d.NextEpoch(math.MaxUint64, now); err != ErrEpochExhausted {
		t.Errorf("above the highest epoch: %v", err)
	}
	if got, err := d.NextEpoch(0, now); got != 1003 || err != nil {
		t.Errorf("after a refusal: %d, %v", got, err)
	}
}

// A directory belongs to one node name, and one process at a time can open it.
func TestOneNameAndOneProcess(t *testing.T) {
	dir := t.TempDir()
	d := open(t, dir, "n1")
	if _, err := Open(dir, "n1"); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("a second process: %v", err)
	}
	if _, err := d.NextEpoch(0, time.UnixMilli(1)); err != nil {
		t.Fatal(err)
	}
	d.Close()
	if _, err := Open(dir, "n2"); err == nil || !strings.Contains(err.Error(), "belongs to node n1") {
		t.Errorf("another name: %v", err)
	}
	open(t, dir, "n1")
	if name := StoredNodeName(dir); name != "n1" {
		t.Errorf("stored name: %q", name)
	}
}

// A damaged identity file does not prevent a start. The epoch continues above the file's
// modification time, and the file is moved aside.
func TestDamagedIdentityFile(t *testing.T) {
	for _, text := range []string{"", "x", "kleeblatt life 2\nname a\nepoch 1\n",
		"kleeblatt life 1\nname a b\nepoch 1\n", strings.Repeat("\x00", 41),
		"kleeblatt life 1\nname a\nepoch -1\n", "kleeblatt life 1\nname a\nepoch 1",
		"kleeblatt life 1\nname a\nepoch 1\n\n", strings.Repeat("x", maxIdentityFileBytes+1)} {
		dir := t.TempDir()
		path := filepath.Join(dir, identityFile)
		testutil.WriteFile(t, path, text)
		if name := StoredNodeName(dir); name != "" || Check(dir, "a") != nil {
			t.Errorf("%q: stored name %q, check: %v", text, name, Check(dir, "a"))
		}
		d := open(t, dir, "a")
		if got := d.Warnings(); len(got) != 1 || !strings.Contains(got[0].Error(), path) ||
			!strings.Contains(got[0].Error(), "--name") {
			t.Errorf("%q: warnings: %v", text, got)
		}
		was := time.Now().Add(time.Hour) // the clock goes wrong at the same time
		epoch, err := d.NextEpoch(0, time.UnixMilli(1000))
		if err != nil || epoch < uint64(was.Add(-2*time.Hour).UnixMilli()) {
			t.Errorf("%q: epoch %d, %v", text, epoch, err)
		}
		if kept, err := os.ReadFile(path + damagedSuffix); text != "" && string(kept) != text {
			t.Errorf("%q: the file moved aside has %q, %v", text, kept, err)
		}
		d.Close()
		d = open(t, dir, "a")
		if d.epoch != epoch || len(d.Warnings()) != 0 {
			t.Errorf("%q: the next run finds epoch %d and %v", text, d.epoch, d.Warnings())
		}
	}
}

// Open removes leftover temporary files, and no others.
func TestTempFilesAreRemoved(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"life.123456", "peers.7", "life.txt", "life.bak.1", "notes.12"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	open(t, dir, "a")
	var left []string
	files, _ := os.ReadDir(dir)
	for _, f := range files {
		left = append(left, f.Name())
	}
	if got := strings.Join(left, " "); got != "life.bak.1 life.txt lock notes.12" {
		t.Errorf("left: %s", got)
	}
}

// An unwritable directory prevents a start only if the clock is not past the last epoch.
func TestUnwritableDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	d := open(t, dir, "n1")
	at := time.Date(2026, 5, 4, 3, 2, 1, 0, time.UTC)
	if _, err := d.NextEpoch(0, at); err != nil {
		t.Fatal(err)
	}
	d.Close()
	d = open(t, dir, "n1")
	if err := os.Rename(dir, dir+".away"); err != nil { // permissions would not stop root
		t.Fatal(err)
	}
	_, err := d.NextEpoch(0, at.Add(-time.Hour))
	for _, part := range []string{"2026-05-04 02:02:01", "2026-05-04 03:02:01", "correct the clock", dir} {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("with a clock that is behind: %v, without %q", err, part)
		}
	}
	want := uint64(at.Add(time.Hour).UnixMilli())
	if got, err := d.NextEpoch(0, at.Add(time.Hour)); got != want || err != nil {
		t.Errorf("%d, %v; want %d", got, err, want)
	}
	if got := d.Warnings(); len(got) != 1 || !strings.Contains(got[0].Error(), dir+" cannot be written") {
		t.Errorf("warnings: %v", got)
	}
	if got, err := d.NextEpoch(want+5, time.UnixMilli(0)); got != want+6 || err == nil ||
		strings.Contains(err.Error(), "clock") {
		t.Errorf("while it runs: %d, %v", got, err)
	}
	if d.epoch != want+6 {
		t.Errorf("the epoch is %d", d.epoch)
	}
}

// A path that is a file is an error, whereas a directory that cannot be created is a warning.
func TestNotADirectory(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{file, filepath.Join(file, "below")} {
		if _, err := Open(path, "n1"); err == nil || !strings.Contains(err.Error(), "--data") {
			t.Errorf("opening %s, which is no directory, returned %v, want an error that names --data", path, err)
		}
	}
	d := open(t, "/proc/self/no/such", "n1")
	if epoch, err := d.NextEpoch(0, time.UnixMilli(7)); epoch != 7 || err != nil || len(d.Warnings()) != 1 {
		t.Errorf("directory that cannot be created: %d, %v, %v", epoch, err, d.Warnings())
	}
}

func TestCheckWritable(t *testing.T) {
	dir := t.TempDir()
	missing := filepath.Join(dir, "a", "b")
	if err := CheckWritable(missing); err != nil {
		t.Errorf("a directory that can be created has the error %v", err)
	}
	if _, err := os.Stat(filepath.Dir(missing)); err == nil {
		t.Error("the check has created a directory")
	}

	if os.Getuid() <= 0 {
		return // permissions stop neither root nor a user of Windows
	}
	if err := os.Chmod(dir, 0o500); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{dir: "cannot be written", missing: "cannot be created"} {
		if err := CheckWritable(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s has the error %v, want %q", path, err, want)
		}
	}
}

func FuzzIdentity(f *testing.F) {
	f.Add("kleeblatt life 1\nname a\nepoch 1\n")
	f.Fuzz(func(t *testing.T, s string) {
		if name, _, err := parseIdentity(s); err == nil && !swim.ValidName(name) {
			t.Errorf("%q: name %q", s, name)
		}
	})
}

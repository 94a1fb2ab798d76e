package config

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func open(t *testing.T, dir, name string) *Data {
	t.Helper()
	d, err := OpenData(dir, name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// Epochs grow over restarts, also when the clock goes back and when the cluster knows better.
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
		if stored, err := os.ReadFile(filepath.Join(dir, dataFile)); err != nil || !strings.Contains(string(stored), "name n1\n") {
			t.Fatalf("on disk: %q, %v", stored, err)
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
	if _, err := d.NextEpoch(math.MaxUint64, now); err != ErrEpochs {
		t.Errorf("above the highest epoch: %v", err)
	}
	if got, err := d.NextEpoch(0, now); got != 1003 || err != nil {
		t.Errorf("after a refusal: %d, %v", got, err)
	}
}

// A directory has one name and one process.
func TestDataIsForOne(t *testing.T) {
	dir := t.TempDir()
	d := open(t, dir, "n1")
	if _, err := OpenData(dir, "n1"); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("a second process: %v", err)
	}
	if _, err := d.NextEpoch(0, time.UnixMilli(1)); err != nil {
		t.Fatal(err)
	}
	d.Close()
	if _, err := OpenData(dir, "n2"); err == nil || !strings.Contains(err.Error(), "belongs to node n1") {
		t.Errorf("another name: %v", err)
	}
	open(t, dir, "n1")
	if c := mustParse(t, "--data", dir); c.Name != "n1" {
		t.Errorf("the directory's name is not taken: %q", c.Name)
	}
}

// What a crash or a copy has left of the file keeps no node from starting. It goes on above the time at which
// that was written, and what may be somebody else's is kept aside.
func TestDamagedData(t *testing.T) {
	for _, text := range []string{"", "x", "kleeblatt life 2\nname a\nepoch 1\n", "kleeblatt life 1\nname a b\nepoch 1\n", strings.Repeat("\x00", 41),
		"kleeblatt life 1\nname a\nepoch -1\n", "kleeblatt life 1\nname a\nepoch 1", "kleeblatt life 1\nname a\nepoch 1\n\n", strings.Repeat("x", dataMax+1)} {
		dir := t.TempDir()
		path := filepath.Join(dir, dataFile)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if c := mustParse(t, "--data", dir); c.Name == "" {
			t.Errorf("%q: no name", text)
		}
		d := open(t, dir, "a")
		if got := d.Troubles(); len(got) != 1 || !strings.Contains(got[0].Error(), path) || !strings.Contains(got[0].Error(), "--name") {
			t.Errorf("%q: the log is told %v", text, got)
		}
		was := time.Now().Add(time.Hour) // the clock goes wrong at the same time
		epoch, err := d.NextEpoch(0, time.UnixMilli(1000))
		if err != nil || epoch < uint64(was.Add(-2*time.Hour).UnixMilli()) {
			t.Errorf("%q: epoch %d, %v", text, epoch, err)
		}
		if kept, err := os.ReadFile(path + damagedSuffix); text != "" && string(kept) != text {
			t.Errorf("%q: kept aside is %q, %v", text, kept, err)
		}
		d.Close()
		if d = open(t, dir, "a"); d.epoch != epoch || len(d.Troubles()) != 0 {
			t.Errorf("%q: the next run finds epoch %d and %v", text, d.epoch, d.Troubles())
		}
	}
}

// What a crash has left of files that were being written goes; what is not a node's stays.
func TestTidiedData(t *testing.T) {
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

// A directory that does not take a new epoch keeps no node from starting as long as the clock is past the
// last one. Where it is not, the next run might take the same one.
func TestDataThatCannotBeWritten(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	d := open(t, dir, "n1")
	at := time.Date(2026, 5, 4, 3, 2, 1, 0, time.UTC)
	if _, err := d.NextEpoch(0, at); err != nil {
		t.Fatal(err)
	}
	d.Close()
	d = open(t, dir, "n1")
	if err := os.Rename(dir, dir+".away"); err != nil { // root may write everywhere else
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
	if got := d.Troubles(); len(got) != 1 || !strings.Contains(got[0].Error(), dir+" cannot be written") {
		t.Errorf("the log is told %v", got)
	}
	if got, err := d.NextEpoch(want+5, time.UnixMilli(0)); got != want+6 || err == nil || strings.Contains(err.Error(), "clock") {
		t.Errorf("while it runs: %d, %v", got, err)
	}
	if d.epoch != want+6 {
		t.Errorf("after that it lives under %d", d.epoch)
	}
}

// A path that is no directory is a mistake; one that cannot be made is none.
func TestDataThatIsNoDirectory(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{file, filepath.Join(file, "below")} {
		if _, err := OpenData(path, "n1"); err == nil || !strings.Contains(err.Error(), "--data") {
			t.Errorf("%s: %v", path, err)
		}
	}
	d := open(t, "/proc/self/no/such", "n1")
	if epoch, err := d.NextEpoch(0, time.UnixMilli(7)); epoch != 7 || err != nil || len(d.Troubles()) != 1 {
		t.Errorf("where none can be made: %d, %v, %v", epoch, err, d.Troubles())
	}
}

func FuzzLife(f *testing.F) {
	f.Add("kleeblatt life 1\nname a\nepoch 1\n")
	f.Fuzz(func(t *testing.T, s string) {
		if name, _, err := parseLife(s); err == nil && setName(new(string), name) != nil {
			t.Errorf("%q: name %q", s, name)
		}
	})
}

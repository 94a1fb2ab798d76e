package datadir

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/testutil"
)

// Peer addresses survive a restart. A damaged file is reported, and can be replaced.
func TestPeers(t *testing.T) {
	dir := t.TempDir()
	d := open(t, dir, "n1")
	read := func(want ...string) {
		t.Helper()
		if got, err := d.Peers(); err != nil || !slices.Equal(got, want) {
			t.Fatalf("%v, %v; want %v", got, err, want)
		}
	}
	read()
	for _, peers := range [][]string{{"10.0.0.1:7946", "[::1]:7946"}, {"10.0.0.2:1"}, {}} {
		if err := d.SavePeers(peers); err != nil {
			t.Fatal(err)
		}
		d.Close()
		d = open(t, dir, "n1")
		read(peers...)
	}
	for _, broken := range []string{"", "kleeblatt peers 1", "kleeblatt peers 2\n", "kleeblatt peers 1\n10.0.0.1:7946",
		"kleeblatt peers 1\nhost:1\n",
		"kleeblatt peers 1\n\n", peersHeader + "\n" + strings.Repeat("1.1.1.1:1\n", maxPeers+1),
		strings.Repeat("x", maxPeersFileBytes+1)} {
		testutil.WriteFile(t, filepath.Join(dir, peersFile), broken)
		if got, err := d.Peers(); err == nil || got != nil || !strings.Contains(err.Error(), peersFile) {
			t.Errorf("reading the damaged file %.40q gave %v and error %v, want only an error that names the file",
				broken, got, err)
		}
	}
	if _, err := d.NextEpoch(0, time.Now()); err != nil {
		t.Fatal(err)
	}
	d.SavePeers([]string{"10.0.0.3:7946"})
	read("10.0.0.3:7946")
	if files, _ := os.ReadDir(dir); len(files) != 3 {
		t.Errorf("left in the directory: %v", files)
	}
}

// Any input yields an error or a list of addresses that survives a round trip.
func FuzzPeers(f *testing.F) {
	f.Add("kleeblatt peers 1\n10.0.0.1:7946\n[::1]:1\n")
	f.Add("kleeblatt peers 1\n")
	f.Add("")
	f.Fuzz(func(t *testing.T, s string) {
		peers, err := parsePeers(s)
		if err != nil {
			return
		}
		again, err := parsePeers(strings.Join(append([]string{peersHeader}, peers...), "\n") + "\n")
		if err != nil || !slices.Equal(peers, again) {
			t.Fatalf("writing and parsing the peers %q gave %q (error %v), want them unchanged", peers, again, err)
		}
	})
}

func TestMemberDetails(t *testing.T) {
	d := &Dir{path: t.TempDir()}
	if got, err := d.MemberDetails(); got != nil || err != nil {
		t.Errorf("without a file: %q, %v", got, err)
	}
	if err := d.SaveMemberDetails([]byte("[]")); err != nil {
		t.Fatal(err)
	}
	if got, err := d.MemberDetails(); string(got) != "[]" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	testutil.WriteFile(t, filepath.Join(d.path, membersFile), "kleeblatt members 2\n[]\n")
	if got, err := d.MemberDetails(); got != nil || err == nil {
		t.Errorf("a later format: %q, %v", got, err)
	}
}

func TestRollFile(t *testing.T) {
	d := &Dir{path: t.TempDir()}
	if err := d.SaveRoll([]byte("\x00\n")); err != nil {
		t.Fatal(err)
	}
	if got, err := d.Roll(); string(got) != "\x00\n" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	for content, want := range map[string]string{
		"kleeblatt roll 1\nYWI=\n": "ab",
		"kleeblatt roll 1\nYW?=\n": "",
		"kleeblatt roll 2\nYWI=\n": "",
	} {
		testutil.WriteFile(t, filepath.Join(d.path, rollFile), content)
		if got, err := d.Roll(); string(got) != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q, %v", content, got, err)
		}
	}
}

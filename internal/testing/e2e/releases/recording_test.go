//go:build unix

package releases

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
)

var recordsMissing = flag.Bool("record", false, "build the releases, and write the missing files in testdata")

// recordedFacts is the file facts.json of a recording.
type recordedFacts struct {
	Addresses []string // the gossip address of each node
	Expected  any
}

// upgradeFrom starts this version on the data directories that a release has left behind. The
// function write creates the data in a running cluster of that release, and describes it in
// expected, which is a pointer. Both come from the recording with the given name, so
// nothing in the data may expire unless hasExpired accounts for it.
func upgradeFrom(c *e2e.Cluster, r e2e.Release, name string, expected any, write func()) {
	c.T.Helper()
	path := filepath.Join("testdata", r.Version, name+".zip")
	_, err := os.Stat(path)

	if (errors.Is(err, fs.ErrNotExist) && *recordsMissing) || hasExpired(path) {
		runRelease(c, r, write)
		if *recordsMissing {
			saveRecording(c, path, expected)
		}
	} else {
		loadRecording(c, path, expected)
	}

	c.StartAllWith(e2e.Build)
}

// hasExpired reports whether a recording of histories with the option disks is too old. They need
// max_age, which is at most 365 days.
func hasExpired(path string) bool {
	recording, err := zip.OpenReader(path)
	if err != nil {
		return false
	}
	defer recording.Close()

	hasMaxAge := slices.Contains([]string{"disks.zip", "full-synced_history_bytes.zip"}, filepath.Base(path))
	return hasMaxAge && time.Since(recording.File[0].Modified) > 360*24*time.Hour
}

func runRelease(c *e2e.Cluster, r e2e.Release, write func()) {
	c.StartAllWith(r.Program)
	write()
	c.StopAll()
}

func must(t *testing.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

func saveRecording(c *e2e.Cluster, path string, expected any) {
	t := c.T
	dir := t.TempDir()
	facts := recordedFacts{Expected: expected}
	for _, p := range c.Nodes {
		facts.Addresses = append(facts.Addresses, p.Gossip)
		must(t, "copy the data of "+p.Name, os.CopyFS(filepath.Join(dir, p.Name), os.DirFS(p.Data)))
	}

	text, err := json.Marshal(facts)
	must(t, "encode the facts", errors.Join(err, os.WriteFile(filepath.Join(dir, "facts.json"), text, 0o644)))

	var content bytes.Buffer
	w := zip.NewWriter(&content)
	must(t, "compress the data", errors.Join(w.AddFS(os.DirFS(dir)), w.Close()))
	must(t, "save "+path,
		errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, content.Bytes(), 0o644)))
}

func loadRecording(c *e2e.Cluster, path string, expected any) {
	t := c.T
	recording, err := zip.OpenReader(path)
	must(t, "open the recording (the flag -record creates it)", err)
	defer recording.Close()

	facts := recordedFacts{Expected: expected}
	text, err := fs.ReadFile(recording, "facts.json")
	must(t, "read the facts of "+path, errors.Join(err, json.Unmarshal(text, &facts)))

	var oldAndNew []string
	for i, p := range c.Nodes {
		oldAndNew = append(oldAndNew, facts.Addresses[i], p.Gossip)
	}
	for _, p := range c.Nodes {
		data, err := fs.Sub(recording, p.Name)
		must(t, "unpack the data of "+p.Name, errors.Join(err, os.CopyFS(p.Data, data)))
		replaceAddresses(p, strings.NewReplacer(oldAndNew...))
	}
}

// replaceAddresses updates the saved peers, because the recorded ports may belong to another test.
func replaceAddresses(p *e2e.Node, replacer *strings.Replacer) {
	for _, name := range []string{"peers", "members"} {
		path := filepath.Join(p.Data, name)
		text, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		must(p.T, "update "+path, errors.Join(err, os.WriteFile(path, []byte(replacer.Replace(string(text))), 0o600)))
	}
}

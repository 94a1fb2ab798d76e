//go:build unix

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
)

// Release is a released version, whose stored data this version must open.
type Release struct {
	Version, Commit string
	Program         func() (string, error) // returns the path of its binary
}

// releases lists the released versions, oldest first.
var releases = []Release{
	newRelease("0.1", "f47e725e47d0c8bc2ea9fe7d597050349a9c4893"),
	newRelease("0.2", "19fa379288f1215e363ce5b9ff8733ebeb71fb6c"),
	newRelease("0.3", "1bb8d74b200b985d56ecfe503fa8769593a285c8"),
	newRelease("0.4", "0a2be3c301995d448efcc7d4aee57dd45dfd95ca"),
	newRelease("0.5", "3827751044e71aece2083bf5e8628829455f8433"),
	newRelease("0.6", "ffd37c08cdc60ca5d600e36a3ac6d6e7b954763a"),
	newRelease("0.7", "719492351d545dff44e1e71db5efcfce1526e7c2"),
	newRelease("0.8", "513084392f14cf50c0d04416ad9c8f761406403a"),
	newRelease("0.9", "9e3f03ca57bcf4bd6e501275b66c1a38967a2fa2"),
	newRelease("0.10", "df145d275c7ef89d0105541a1e19d1ed0583e448"),
	newRelease("0.11", "c0e03c7691f0ffc2d5b465784668d0a64ea86f4d"),
	newRelease("0.12", "5ede54dbf921e8de0ed5cc48631881eaeda6f534"),
	newRelease("0.13", "9aaf76a065a91ab64cedabdb7a6b90fc6e46e1a4"),
	newRelease("0.14", "25236381de8be6ed843b07f3cc8e07fcb4e981f5"),
}

func newRelease(version, commit string) Release {
	return Release{version, commit, sync.OnceValues(func() (string, error) { return buildCommit(commit) })}
}

// LastRelease is the only release that must work in one cluster with this version.
var LastRelease = releases[len(releases)-1]

// ThisRelease is the program under test, as a release that follows all others.
var ThisRelease = Release{Version: "this", Program: Build}

func releaseIndex(version string) int {
	if version == ThisRelease.Version {
		return len(releases)
	}
	return slices.IndexFunc(releases, func(r Release) bool { return r.Version == version })
}

// ReleaseOf returns a released version. It panics if there is none with that number.
func ReleaseOf(version string) Release { return releases[releaseIndex(version)] }

// Before reports whether r is older than the release with the given version.
func (r Release) Before(version string) bool { return releaseIndex(r.Version) < releaseIndex(version) }

// RestartAllWith stops every node before it starts any with another program, so that the two
// versions never meet. It waits for a full mesh.
func (c *Cluster) RestartAllWith(program func() (string, error)) {
	c.T.Helper()
	c.StopAll()
	c.StartAllWith(program)
}

// StartAllWith starts every node with a program, and waits for a full mesh.
func (c *Cluster) StartAllWith(program func() (string, error)) {
	c.T.Helper()
	for _, p := range c.Nodes {
		p.Program = program
		p.Start()
	}
	c.AwaitMesh()
}

// EachReleaseSince runs a test for a released version and every later one, in parallel. It skips
// the releases that are not in the git history.
func EachReleaseSince(t *testing.T, version string, test func(*testing.T, Release)) {
	t.Parallel()
	for _, r := range releases[releaseIndex(version):] {
		t.Run(r.Version, func(t *testing.T) {
			t.Parallel()
			NeedCommit(t, r.Commit)
			test(t, r)
		})
	}
}

// findCommit returns errNoHistory if git or the commit is missing, as in a source archive or a
// shallow clone.
func findCommit(commit string) error {
	if _, err := Execute("", "git", "cat-file", "-e", commit+"^{commit}"); err != nil {
		return fmt.Errorf("%w: commit %.7s is missing; use a full clone, or run git fetch --unshallow",
			errNoHistory, commit)
	}
	return nil
}

// NeedCommit skips a test unless the git history has the commit.
func NeedCommit(t *testing.T, commit string) {
	t.Helper()
	skipWithoutHistory(t, findCommit(commit))
}

// buildCommit builds the program from the repository's history, and keeps it in the user's cache
// folder for the next run.
func buildCommit(commit string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	binary := filepath.Join(cache, "kleeblatt", commit, "kleeblatt")
	if _, err := os.Stat(binary); err == nil {
		return binary, nil
	}
	if err := os.MkdirAll(filepath.Dir(binary), 0o755); err != nil {
		return "", err
	}
	source, err := os.MkdirTemp("", "kleeblatt-release")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(source)
	if err := findCommit(commit); err != nil {
		return "", err
	}
	top, err := Execute("", "git", "rev-parse", "--show-toplevel")
	if err != nil {
		return "", err
	}
	archive := filepath.Join(source, "source.tar")
	if _, err := Execute(top, "git", "archive", "--output", archive, commit); err != nil {
		return "", err
	}
	if _, err := Execute(source, "tar", "-xf", archive); err != nil {
		return "", err
	}
	fresh := fmt.Sprintf("%s.%d", binary, os.Getpid()) // another test run may be building it too
	if _, err := Execute(source, "go", "build", "-trimpath", "-buildvcs=false", "-o", fresh, "./cmd/kleeblatt"); err !=
		nil {
		return "", err
	}
	return binary, os.Rename(fresh, binary)
}

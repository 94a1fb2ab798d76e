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

// firstRelease is the commit of version 0.1. Its nodes, clients, scripts and data directories must
// keep working with this version.
const firstRelease = "f47e725e47d0c8bc2ea9fe7d597050349a9c4893"

// SecondRelease is the commit of version 0.2.
const SecondRelease = "19fa379288f1215e363ce5b9ff8733ebeb71fb6c"

// thirdRelease is the commit of version 0.3.
const thirdRelease = "1bb8d74b200b985d56ecfe503fa8769593a285c8"

// fourthRelease is the commit of version 0.4.
const fourthRelease = "0a2be3c301995d448efcc7d4aee57dd45dfd95ca"

// fifthRelease is the commit of version 0.5.
const fifthRelease = "3827751044e71aece2083bf5e8628829455f8433"

// sixthRelease is the commit of version 0.6.
const sixthRelease = "ffd37c08cdc60ca5d600e36a3ac6d6e7b954763a"

// SeventhRelease is the commit of version 0.7.
const SeventhRelease = "719492351d545dff44e1e71db5efcfce1526e7c2"

// eighthRelease is the commit of version 0.8.
const eighthRelease = "513084392f14cf50c0d04416ad9c8f761406403a"

// ninthRelease is the commit of version 0.9.
const ninthRelease = "9e3f03ca57bcf4bd6e501275b66c1a38967a2fa2"

// tenthRelease is the commit of version 0.10.
const tenthRelease = "df145d275c7ef89d0105541a1e19d1ed0583e448"

// eleventhRelease is the commit of version 0.11.
const eleventhRelease = "c0e03c7691f0ffc2d5b465784668d0a64ea86f4d"

// twelfthRelease is the commit of version 0.12.
const twelfthRelease = "5ede54dbf921e8de0ed5cc48631881eaeda6f534"

// These functions return the paths of the programs of the releases.
var (
	FirstReleaseBinary    = sync.OnceValues(func() (string, error) { return buildCommit(firstRelease) })
	SecondReleaseBinary   = sync.OnceValues(func() (string, error) { return buildCommit(SecondRelease) })
	ThirdReleaseBinary    = sync.OnceValues(func() (string, error) { return buildCommit(thirdRelease) })
	FourthReleaseBinary   = sync.OnceValues(func() (string, error) { return buildCommit(fourthRelease) })
	FifthReleaseBinary    = sync.OnceValues(func() (string, error) { return buildCommit(fifthRelease) })
	SixthReleaseBinary    = sync.OnceValues(func() (string, error) { return buildCommit(sixthRelease) })
	SeventhReleaseBinary  = sync.OnceValues(func() (string, error) { return buildCommit(SeventhRelease) })
	EighthReleaseBinary   = sync.OnceValues(func() (string, error) { return buildCommit(eighthRelease) })
	NinthReleaseBinary    = sync.OnceValues(func() (string, error) { return buildCommit(ninthRelease) })
	TenthReleaseBinary    = sync.OnceValues(func() (string, error) { return buildCommit(tenthRelease) })
	EleventhReleaseBinary = sync.OnceValues(func() (string, error) { return buildCommit(eleventhRelease) })
	TwelfthReleaseBinary  = sync.OnceValues(func() (string, error) { return buildCommit(twelfthRelease) })
)

// Release is a released version that has to work beside this one.
type Release struct {
	Version, Commit string
	Program         func() (string, error)
}

// releases lists the released versions, oldest first.
var releases = []Release{
	{"0.1", firstRelease, FirstReleaseBinary},
	{"0.2", SecondRelease, SecondReleaseBinary},
	{"0.3", thirdRelease, ThirdReleaseBinary},
	{"0.4", fourthRelease, FourthReleaseBinary},
	{"0.5", fifthRelease, FifthReleaseBinary},
	{"0.6", sixthRelease, SixthReleaseBinary},
	{"0.7", SeventhRelease, SeventhReleaseBinary},
	{"0.8", eighthRelease, EighthReleaseBinary},
	{"0.9", ninthRelease, NinthReleaseBinary},
	{"0.10", tenthRelease, TenthReleaseBinary},
	{"0.11", eleventhRelease, EleventhReleaseBinary},
	{"0.12", twelfthRelease, TwelfthReleaseBinary},
}

// ThisRelease is the program under test, as a release that follows all others.
var ThisRelease = Release{Version: "this", Program: Build}

func releaseIndex(version string) int {
	if version == ThisRelease.Version {
		return len(releases)
	}
	return slices.IndexFunc(releases, func(r Release) bool { return r.Version == version })
}

// Before reports whether r is older than the release with the given version.
func (r Release) Before(version string) bool { return releaseIndex(r.Version) < releaseIndex(version) }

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

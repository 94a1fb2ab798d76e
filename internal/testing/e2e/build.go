package e2e

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Build and BuildSlim compile the full and the slim binary, once per test run.
var (
	Build = sync.OnceValues(func() (string, error) {
		if prebuilt := os.Getenv("KLEEBLATT_PREBUILT"); prebuilt != "" {
			return prebuilt, nil
		}
		return compile("kleeblatt", "kleeblatt")
	})
	BuildSlim = sync.OnceValues(func() (string, error) {
		return compile("kleeblatt-slim", "kleeblatt",
			append(strings.Fields(SlimFlags), "-trimpath", "-ldflags=-s -w -funcalign=16")...)
	})
)

// BuildChaos compiles kleeblatt-chaos, once per test run.
var BuildChaos = sync.OnceValues(func() (string, error) {
	return compile("kleeblatt-chaos", "kleeblatt-chaos", "-ldflags=-s -w")
})

// BuildCounting compiles a binary that counts how often each statement of the router has run, and
// writes the counts to $GOCOVERDIR when it exits.
var BuildCounting = sync.OnceValues(func() (string, error) {
	const packages = "kleeblatt/cmd/kleeblatt,kleeblatt/broker/...,kleeblatt/dealer/...,kleeblatt/internal/worker," +
		"kleeblatt/internal/session/...,kleeblatt/internal/route/...,kleeblatt/internal/auth/revocation," +
		"kleeblatt/internal/cluster/...,kleeblatt/internal/store/...,kleeblatt/internal/node," +
		"kleeblatt/internal/node/plugin,kleeblatt/internal/ops/...,kleeblatt/internal/base/reserve"
	return compile("kleeblatt-counting", "kleeblatt", "-covermode=count", "-coverpkg="+packages, "-ldflags=-s -w")
})

// binaryDir holds the compiled binaries while Main runs.
var binaryDir string

// Main runs the tests of a package, and removes the binaries that they have built. Call it from
// TestMain. parallel is the default of -parallel. Most of these tests wait, so the best value does
// not depend on the number of CPUs.
func Main(m *testing.M, parallel int) {
	flag.Set("test.parallel", fmt.Sprint(parallel))
	var err error
	binaryDir, err = os.MkdirTemp("", "kleeblatt")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(binaryDir)
	m.Run()
}

// compile builds a command of the directory cmd, and returns the path of a binary with this name.
func compile(name, command string, flags ...string) (string, error) {
	binary := filepath.Join(binaryDir, name)
	cmd := exec.Command("go",
		slices.Concat([]string{"build", "-o", binary}, flags, []string{"kleeblatt/cmd/" + command})...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build: %w\n%s", err, out)
	}
	return binary, nil
}

// NeedProcesses skips a test unless real processes are enabled.
func NeedProcesses(t *testing.T) {
	t.Helper()
	if binaryDir == "" {
		t.Fatal(
			"make processes would miss this test: move it to a package below internal/testing/e2e whose TestMain calls e2e.Main",
		)
	}
	if os.Getenv("KLEEBLATT_PROCESSES") != "1" {
		t.Skip("real processes: set KLEEBLATT_PROCESSES=1")
	}
}

var errNoHistory = errors.New("the test needs the git history")

// skipWithoutHistory skips a test if err is errNoHistory. In CI the test fails instead, so that a
// shallow clone cannot pass without the tests of older releases.
func skipWithoutHistory(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, errNoHistory) {
		return
	}

	if os.Getenv("CI") != "" {
		t.Fatal(err)
	}
	t.Skip(err)
}

// Built returns the path of a program, after building it if necessary. It skips the test if the
// program is a release that is not in the git history.
func Built(t *testing.T, program func() (string, error)) string {
	t.Helper()
	binary, err := program()
	skipWithoutHistory(t, err)
	if err != nil {
		t.Fatal(err)
	}
	return binary
}

// SlimFlags are the build flags of "make slim". The second tag omits HTTP/2 from the standard
// library.
const SlimFlags = "-tags slim,nethttpomithttp2"

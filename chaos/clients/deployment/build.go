package deployment

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"kleeblatt/chaos/faults/netlab"
	"kleeblatt/internal/testing/child"
)

// A Build is one version of the node and its clients. All paths are absolute.
type Build struct {
	Router    string   // the program kleeblatt
	GoAdapter []string // the command of the Go client's adapter
	Source    string   // the checkout that has the JavaScript and Python clients
}

// The variables that name the tools. .ci/with-clients sets them.
const (
	nodeVariable    = "KLEEBLATT_NODE"
	modulesVariable = "KLEEBLATT_NODE_MODULES"
	pythonVariable  = "KLEEBLATT_PYTHON"
)

// The adapters for the participants other than kleeblatt's clients. They come from the working
// directory, because an earlier release may lack them.
const (
	jsGuestsFile     = "transport/js/conformance/guests.mjs"
	pythonGuestsFile = "transport/python/conformance/guests.py"
)

// Able returns nil if this machine can play deployments, and otherwise what it lacks.
func Able() error {
	if err := netlab.Able(); err != nil {
		return err
	}
	if _, err := exec.LookPath("nginx"); err != nil {
		return errors.New("nginx is not installed")
	}

	_, err := os.Stat(jsGuestsFile)
	for _, name := range []string{nodeVariable, modulesVariable, pythonVariable} {
		if err != nil || os.Getenv(name) == "" {
			return errors.New("the clients' tools are missing: run the command with .ci/with-clients")
		}
	}
	return nil
}

// adapterCommand returns the command of one of the adapters.
func (b Build) adapterCommand(name string) []string {
	node, python := os.Getenv(nodeVariable), os.Getenv(pythonVariable)
	return map[string][]string{
		"go":         b.GoAdapter,
		"js":         {node, filepath.Join(b.Source, "transport/js/conformance/adapter.mjs")},
		"python":     {python, filepath.Join(b.Source, "transport/python/conformance/adapter.py")},
		jsGuests:     {node, jsGuestsFile, b.Source},
		pythonGuests: {python, pythonGuestsFile, b.Source},
	}[name]
}

// Checkout builds a commit of the repository in the working directory. It keeps the result in the
// user's cache directory.
func Checkout(ctx context.Context, commit string) (Build, error) {
	id, err := exec.CommandContext(ctx, "git", "rev-parse", "--verify", "--end-of-options", commit+"^{commit}").Output()
	if err != nil {
		return Build{}, fmt.Errorf("git does not know the commit %q: check the name, and use a full clone", commit)
	}

	cache, err := os.UserCacheDir()
	if err != nil {
		return Build{}, err
	}

	commit = strings.TrimSpace(string(id))
	source := filepath.Join(cache, "kleeblatt", commit, "source")
	if _, err := os.Stat(source); err != nil {
		if err := buildCommit(ctx, commit, source); err != nil {
			return Build{}, err
		}
	}

	return Build{
		Router:    filepath.Join(source, "bin", "kleeblatt"),
		GoAdapter: []string{filepath.Join(source, "bin", "kleeblatt-chaos"), "go-adapter"},
		Source:    source,
	}, nil
}

// buildCommit creates the directory source only when the build has succeeded.
func buildCommit(ctx context.Context, commit, source string) error {
	if err := os.MkdirAll(filepath.Dir(source), 0o755); err != nil {
		return err
	}

	dir, err := os.MkdirTemp(filepath.Dir(source), "building")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	archive := filepath.Join(dir, "source.tar")
	for _, words := range [][]string{
		{"git", "archive", "--output", archive, commit},
		{"tar", "-C", dir, "-xf", archive},
		{"rm", archive},
		{"go", "build", "-C", dir, "-trimpath", "-buildvcs=false", "-o", "bin/", "./cmd/kleeblatt", "./cmd/kleeblatt-chaos"},
	} {
		if err := child.Run(exec.CommandContext(ctx, words[0], words[1:]...)); err != nil {
			return err
		}
	}
	return os.Rename(dir, source)
}

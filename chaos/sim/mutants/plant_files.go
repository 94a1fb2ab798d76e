package mutants

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"go/format"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// This file has the file operations of the mutation test (Plant): building the simulator, and
// writing killers.go.

// simMainSource is the source of a main package that contains only the simulator. It links much
// faster than kleeblatt-chaos.
const simMainSource = `package main

import (
	"os"

	"kleeblatt/chaos/sim"
)

func main() { os.Exit(sim.Command(os.Args[1:], os.Stdout, os.Stderr)) }
`

const (
	simMainFolder = "chaos/sim/mutated" // the folder of simMainSource, which exists only in the overlay
	packageFolder = "chaos/sim/mutants" // the folder of this package
)

// prepare writes the overlay to dir, and builds the simulator there if a chosen mutant needs it.
func (mt *mutationTest) prepare(ctx context.Context, dir string, chosen []mutant) error {
	sources, err := mutatedSources(mt.moduleRoot, chosen)
	if err != nil {
		return err
	}
	sources[simMainFolder+"/main.go"] = simMainSource

	mt.prepareNamedTests(ctx, dir)
	mt.overlayPath, err = writeOverlay(dir, sources)
	if err != nil || !slices.ContainsFunc(chosen, func(m mutant) bool { return m.needsSimulator() }) {
		return err
	}

	mt.simPath = filepath.Join(dir, "sim")
	if out, err := mt.goCommand(ctx, "build", "-o", mt.simPath, "./"+simMainFolder).CombinedOutput(); err != nil {
		return fmt.Errorf("cannot build the simulator with the mutants: %w: %s", err, out)
	}
	return nil
}

// goCommand returns go build or go test for the module with the mutants. It has the flags of make,
// to share its build cache.
func (mt *mutationTest) goCommand(ctx context.Context, verb string, args ...string) *exec.Cmd {
	flags := []string{
		verb, "-overlay", mt.overlayPath, "-trimpath", "-buildvcs=false", "-gcflags=all=-dwarf=false", "-ldflags=-s -w",
	}
	c := exec.CommandContext(ctx, "go", append(flags, args...)...)
	c.Dir = mt.moduleRoot
	c.Env = append(c.Environ(), "CGO_ENABLED=0", "GOGC=400") // the compiler collects its garbage less often
	return c
}

// moduleRoot returns the nearest folder with a go.mod, starting at the working directory.
func moduleRoot() (string, error) {
	dir, err := os.Getwd()
	for err == nil {
		if _, found := os.Stat(filepath.Join(dir, "go.mod")); found == nil {
			return dir, nil
		}

		up := filepath.Dir(dir)
		if up == dir {
			return "", errors.New("no go.mod here: the module's source is needed")
		}
		dir = up
	}
	return "", err
}

// writeKillingRunsFile rewrites killers.go, which records the simulator run that detected each
// mutant. It updates the entries of the mutants that were just detected, and preserves the others,
// whose flags guide the next search.
func writeKillingRunsFile(root string, found map[string]mutantRun) error {
	all := maps.Clone(killingRunsByMutant)
	maps.Copy(all, found)

	var b bytes.Buffer
	b.WriteString(killersFileHeader)
	for _, description := range slices.Sorted(maps.Keys(all)) {
		run := all[description]
		fmt.Fprintf(&b, "%q: {%d, %q},\n", description, run.seed, run.flags)
	}
	b.WriteString("}\n")

	source, err := format.Source(b.Bytes())
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(root, packageFolder, "killers.go"), source, 0o644)
}

const killersFileHeader = `package mutants

// killingRunsByMutant holds the run that last detected each mutant, keyed by mutant.bugDescription.
// A mutation test tries that run first, and then other seeds with its flags, because a change of
// the source can change what a run detects.
// This file is written by kleeblatt-chaos sim --mutants --refresh.
var killingRunsByMutant = map[string]mutantRun{
`

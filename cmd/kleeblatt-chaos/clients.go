package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"kleeblatt/chaos/clients/clientsuite"
	"kleeblatt/chaos/clients/goadapter"
)

const clientsUsage = `usage: kleeblatt-chaos clients --adapter NAME=COMMAND [--FLAG VALUE]…

Checks client libraries against the client specification. It starts nodes on the loopback interface, and runs
scenarios with each adapter through a proxy that injects faults. With several adapters it also tests them with
each other. The exit status is 0 only if no scenario fails. See docs/internals/client-suite.md.

With --random, it plays random applications instead of the scenarios: with the adapters under aimed faults, and as root
also in deployments of kleeblatt init whose machines fail. --against compares the deployments with a release.

`

// goAdapterSubcommand runs the adapter of the Go client.
const goAdapterSubcommand = "go-adapter"

// runClientSuite implements the clients command.
func runClientSuite(ctx context.Context, args []string, out, stderr io.Writer) error {
	cfg := clientsuite.Config{Stderr: os.Stderr}
	selected := regexp.MustCompile("")
	var skipped *regexp.Regexp
	var dir string
	var verbose, random bool
	flags := flag.NewFlagSet("clients", flag.ContinueOnError)
	flags.Func("adapter",
		"`NAME=COMMAND` of an adapter, split into arguments at spaces, or go for the Go client; may be repeated",
		func(v string) error {
			adapter, err := parseAdapter(v)
			cfg.Adapters = append(cfg.Adapters, adapter)
			return err
		})
	flags.Func("run", "run only the scenarios whose names match `REGEXP`", func(v string) (err error) {
		selected, err = regexp.Compile(v)
		return err
	})
	flags.Func("skip", "leave out the scenarios whose names match `REGEXP`", func(v string) (err error) {
		skipped, err = regexp.Compile(v)
		return err
	})
	flags.StringVar(&cfg.Binary, "kleeblatt", "kleeblatt",
		"`PATH` of the router; a bare name is looked up beside this program, and then in $PATH")
	flags.StringVar(&dir, "scenarios", "", "run the files *.txt in `DIR` instead of the built-in scenarios")
	flags.IntVar(&cfg.Parallel, "parallel", clientsuite.DefaultParallel,
		"number of scenarios or random runs that are played at the same time")
	flags.DurationVar(&cfg.Timeout, "timeout", clientsuite.DefaultTimeout, "how long a step may wait")
	flags.BoolVar(&verbose, "v", false, "also list the scenarios that pass or are skipped")
	flags.BoolVar(&cfg.BlocksWebSocket, "longpoll", false, "block WebSocket, so that the clients must use long polling")
	flags.BoolVar(&random, "random", false, "play random runs instead of the scenarios")
	runs := flags.Int("runs", 72, "with --random: the number of runs")
	seed := flags.Uint64("seed", 0, "with --random: the seed of the first run")
	var plan deploymentPlan
	only := flags.String("only", "", "with --random: play only the `PART` aimed or deployments")
	flags.StringVar(&plan.against, "against", "",
		"with --random: also play the deployments with this `COMMIT`, and fail if the tested build is clearly worse")
	flags.StringVar(
		&plan.commit,
		"commit",
		"",
		"with --only deployments: test this `COMMIT` instead of the working directory",
	)
	flags.IntVar(
		&plan.clusters,
		"clusters",
		runtime.NumCPU(),
		"with --random: the number of deployments at the same time",
	)
	if err := parseFlags(flags, args, clientsUsage, out, stderr); err != nil {
		return err
	}
	lacksAdapter := len(cfg.Adapters) == 0 && *only != partDeployments
	if flags.NArg() > 0 || lacksAdapter || cfg.Parallel < 1 || cfg.Timeout <= 0 {
		return usageError(
			"clients needs at least one --adapter and a --parallel and --timeout above 0, and accepts no positional arguments",
		)
	}
	given := map[string]bool{}
	flags.Visit(func(f *flag.Flag) { given[f.Name] = true })
	switch {
	case !random && (given["runs"] || given["seed"] || given["only"] || given["against"] || given["clusters"]):
		return usageError("--runs, --seed, --only, --against and --clusters need --random")
	case !slices.Contains([]string{"", partAimed, partDeployments}, *only) || plan.clusters < 1:
		return usageError("--only must be %s or %s, and --clusters above 0", partAimed, partDeployments)
	case given["commit"] && *only != partDeployments, given["against"] && *only == partAimed:
		return usageError("--commit needs --only %s, and --against needs that part", partDeployments)
	case random && (given["run"] || given["skip"] || given["scenarios"] || *runs < 1):
		return usageError("--random needs --runs above 0, and cannot be combined with --run, --skip or --scenarios")
	case random && cfg.BlocksWebSocket:
		return usageError("--random cannot be combined with --longpoll")
	case random:
		return runRandomClients(ctx, clientsuite.RandomConfig{
			Binary: cfg.Binary, Adapters: cfg.Adapters, FirstSeed: *seed, Runs: *runs, Parallel: cfg.Parallel,
			Timeout: cfg.Timeout,
		}, *only, plan, out, verbose)
	}
	var err error
	cfg.Scenarios, err = selectScenarios(dir, selected, skipped)
	if err != nil {
		return exitError{exitStatusUsage, err}
	}
	tally := suiteTally{out: out, verbose: verbose}
	cfg.Report = tally.recordResult
	if err := clientsuite.Run(ctx, cfg); err != nil {
		return err
	}
	return tally.printSummary()
}

func parseAdapter(value string) (clientsuite.Adapter, error) {
	if value == "go" {
		self, err := os.Executable()
		return clientsuite.Adapter{Name: "go", Command: []string{self, goAdapterSubcommand}}, err
	}
	name, command, _ := strings.Cut(value, "=")
	adapter := clientsuite.Adapter{Name: name, Command: strings.Fields(command)}
	if name == "" || len(adapter.Command) == 0 {
		return adapter, errors.New(`use NAME=COMMAND, such as "js=node adapter.mjs"`)
	}
	return adapter, nil
}

func selectScenarios(dir string, selected, skipped *regexp.Regexp) ([]*clientsuite.Scenario, error) {
	scenarios, err := clientsuite.BuiltinScenarios()
	if dir != "" {
		scenarios, err = clientsuite.LoadScenarios(os.DirFS(dir))
	}
	scenarios = slices.DeleteFunc(scenarios, func(s *clientsuite.Scenario) bool {
		return !selected.MatchString(s.Name) || (skipped != nil && skipped.MatchString(s.Name))
	})
	if err == nil && len(scenarios) == 0 {
		err = errors.New("no scenario is selected: check --run, --skip and --scenarios")
	}
	return scenarios, err
}

// suiteTally prints and counts the results of scenarios.
type suiteTally struct {
	out             io.Writer
	verbose         bool
	passed, skipped int
	failed          []string
}

func (t *suiteTally) recordResult(r clientsuite.Result) {
	title := r.AdapterNames + ": " + r.Scenario.Name
	switch {
	case r.Err != nil:
		t.failed = append(t.failed,
			fmt.Sprintf("FAIL  %s (clauses %s)\n      %v\n", title, strings.Join(r.Scenario.SpecClauses, ", "), r.Err))
		fmt.Fprintf(t.out, "--- %s\n%s\n", title, r.Transcript)
	case r.MissingFeature != "":
		t.skipped++
		if t.verbose {
			fmt.Fprintf(t.out, "skip  %s (needs the feature %s)\n", title, r.MissingFeature)
		}
	default:
		t.passed++
		if t.verbose {
			fmt.Fprintf(t.out, "ok    %s (%.1f s)\n", title, r.Duration.Seconds())
		}
	}
}

// printSummary prints the failures and the totals, and returns an error if a scenario has failed.
func (t *suiteTally) printSummary() error {
	slices.Sort(t.failed)
	fmt.Fprintf(t.out, "%s%d passed, %d failed, %d skipped\n",
		strings.Join(t.failed, ""), t.passed, len(t.failed), t.skipped)
	if len(t.failed) > 0 {
		return errReported
	}
	return nil
}

func runGoAdapter(_ []string, out, _ io.Writer) error {
	return goadapter.Run(os.Stdin, out)
}

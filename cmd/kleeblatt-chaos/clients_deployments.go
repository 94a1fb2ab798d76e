package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"

	"kleeblatt/chaos/clients/clientsuite"
	"kleeblatt/chaos/clients/deployment"
	"kleeblatt/chaos/faults/netlab"
	"kleeblatt/internal/testing/systems"
)

// deploymentSubcommand plays one batch inside its namespaces. Its argument and its output are JSON.
const deploymentSubcommand = "deployment-batch"

// A deploymentPlan has the flags of the random runs in deployments.
type deploymentPlan struct {
	commit, against string
	clusters        int
}

func (p deploymentPlan) play(ctx context.Context, cfg clientsuite.RandomConfig, out io.Writer) (err error) {
	series := deployment.Series{
		FirstSeed: cfg.FirstSeed, Runs: cfg.Runs, Clusters: p.clusters, Play: playInNamespaces, Report: cfg.Report,
	}

	if p.commit == "" {
		series.Tested, err = workingBuild(cfg.Binary)
	} else {
		series.Tested, err = deployment.Checkout(ctx, p.commit)
	}
	if err != nil {
		return err
	}

	if p.against != "" {
		baseline, err := deployment.Checkout(ctx, p.against)
		if err != nil {
			return err
		}
		series.Baseline = &baseline
	}

	regressions, err := series.Run(ctx, out)
	switch {
	case err != nil || p.against == "":
		return err
	case regressions > 0:
		return fmt.Errorf("%d measures are clearly worse than in %s", regressions, p.against)
	}

	fmt.Fprintf(out, "nothing is clearly worse than in %s, except as intended\n", p.against)
	return nil
}

// workingBuild returns the given router, this program's Go client, and the other clients of the
// working directory.
func workingBuild(binary string) (deployment.Build, error) {
	router, err := systems.Find("kleeblatt", binary)
	if err != nil {
		return deployment.Build{}, err
	}

	adapter, err := parseAdapter("go")
	if err != nil {
		return deployment.Build{}, err
	}

	source, err := os.Getwd()
	return deployment.Build{Router: router.Path(), GoAdapter: adapter.Command, Source: source}, err
}

func playInNamespaces(ctx context.Context, batch deployment.Batch) (result deployment.BatchResult, err error) {
	argument, err := json.Marshal(batch)
	if err != nil {
		return result, err
	}

	var out, stderr bytes.Buffer
	status, err := netlab.EnterWith(ctx, []string{deploymentSubcommand, string(argument)}, &out, &stderr)
	if err != nil {
		return result, err
	}
	if status != 0 {
		return result, fmt.Errorf(
			"cannot play a deployment of %s: %s",
			batch.Build.Router,
			bytes.TrimSpace(stderr.Bytes()),
		)
	}

	err = json.Unmarshal(out.Bytes(), &result)
	return result, err
}

func runDeploymentBatch(ctx context.Context, args []string, out, _ io.Writer) error {
	var batch deployment.Batch
	if !netlab.Inside() || len(args) != 1 || json.Unmarshal([]byte(args[0]), &batch) != nil {
		return usageError("%s is internal: run clients --random", deploymentSubcommand)
	}

	result, err := deployment.Play(ctx, batch)
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(result)
}

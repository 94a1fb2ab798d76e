package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"

	"kleeblatt/chaos/bench/price"
)

const priceUsage = `usage: kleeblatt-chaos price [--flows REGEXP] [--profiles DIR] [--against FILE | --write FILE]

Uses valgrind to count the CPU instructions that nodes execute per message. It takes a few minutes, and
the result hardly depends on the load of the machine.

`

func countInstructions(ctx context.Context, args []string, out, stderr io.Writer) error {
	flags := flag.NewFlagSet("price", flag.ContinueOnError)
	flowPattern := flags.String("flows", "", "measure only the message flows that match `REGEXP`")
	profiles := flags.String("profiles", "", "`DIR` for callgrind profiles, to be read with callgrind_annotate")
	baselineFile := flags.String("against", "", "fail if a count is more than 3 % above the baseline in `FILE`")
	outputFile := flags.String("write", "", "write the counts to `FILE`")
	if err := parseFlags(flags, args, priceUsage, out, stderr); err != nil {
		return err
	}
	flowRegexp, err := regexp.Compile(*flowPattern)
	if err != nil {
		return exitError{exitStatusUsage, err}
	}
	var baseline []byte
	if *baselineFile != "" {
		baseline, err = os.ReadFile(*baselineFile)
		if err != nil {
			return err
		}
	}
	options := price.Options{Wanted: flowRegexp.MatchString, Profiles: *profiles, Progress: stderr}
	instructionCounts, err := price.Run(ctx, options)
	if err == nil && *baselineFile != "" {
		err = remeasureAboveBaseline(ctx, options, string(baseline), instructionCounts)
	}
	for _, p := range instructionCounts {
		fmt.Fprintf(out, "%7d  %s\n", p.Instructions, p.Flow)
	}
	if err == nil && *outputFile != "" {
		err = os.WriteFile(*outputFile, []byte(price.Text(instructionCounts)), 0o666)
	}
	if err == nil && *baselineFile != "" {
		err = price.Against(string(baseline), instructionCounts)
	}
	return err
}

// maxRemeasurements is the maximum number of times that a message flow is measured again if its
// instruction count exceeds the baseline.
const maxRemeasurements = 6

// remeasureAboveBaseline repeats the measurement of each message flow whose instruction count
// exceeds the baseline, and stores the lowest count in instructionCounts. A count includes the
// node's periodic work, so a busy machine can make the count too high, but never too low.
func remeasureAboveBaseline(
	ctx context.Context,
	options price.Options,
	baseline string,
	instructionCounts []price.Price,
) error {
	for i := range instructionCounts {
		options.Wanted = func(flow string) bool { return flow == instructionCounts[i].Flow }
		for n := 0; n < maxRemeasurements && price.Against(baseline, instructionCounts[i:i+1]) != nil; n++ {
			remeasured, err := price.Run(ctx, options)
			if err != nil {
				return err
			}
			instructionCounts[i].Instructions = min(instructionCounts[i].Instructions, remeasured[0].Instructions)
		}
	}
	return nil
}

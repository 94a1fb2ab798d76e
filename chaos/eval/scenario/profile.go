package scenario

import (
	"errors"

	"github.com/google/pprof/profile"
)

// samplesByFunction reads a CPU profile. It returns the number of samples that have each function
// on their stack, and the number of all samples.
func samplesByFunction(compressed []byte) (byFunction map[string]int, all int, err error) {
	p, err := profile.ParseData(compressed)
	if err != nil {
		return nil, 0, err
	}
	byFunction = map[string]int{}
	for _, sample := range p.Sample {
		all += int(sample.Value[0])
		onStack := map[string]bool{}
		for _, location := range sample.Location {
			for _, line := range location.Line {
				onStack[line.Function.Name] = true
			}
		}
		for name := range onStack {
			byFunction[name] += int(sample.Value[0])
		}
	}
	if all == 0 {
		return nil, 0, errors.New("the profile has no samples")
	}
	return byFunction, all, nil
}

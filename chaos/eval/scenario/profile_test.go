package scenario

import (
	"bytes"
	"runtime/pprof"
	"testing"
)

// A goroutine profile has the format of a CPU profile, and its content does not depend on timing.
func TestSamplesByFunction(t *testing.T) {
	const goroutines = 3
	started := make(chan struct{})
	release := make(chan struct{})
	defer close(release)
	for range goroutines {
		go waitForRelease(started, release)
		<-started
	}
	var profile bytes.Buffer
	if err := pprof.Lookup("goroutine").WriteTo(&profile, 0); err != nil {
		t.Fatal(err)
	}
	byFunction, all, err := samplesByFunction(profile.Bytes())
	if got := byFunction["kleeblatt/chaos/eval/scenario.waitForRelease"]; err != nil || got != goroutines ||
		all <= goroutines {
		t.Errorf("%d of %d samples, error: %v", got, all, err)
	}
}

func waitForRelease(started chan<- struct{}, release <-chan struct{}) {
	started <- struct{}{}
	<-release
}

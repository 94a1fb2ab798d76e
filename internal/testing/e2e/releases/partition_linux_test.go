package releases

import (
	"testing"

	"kleeblatt/internal/testing/e2e"
)

// TestReleaseNetworkPartition has the last release on both sides of a partition, and this version
// on one.
func TestReleaseNetworkPartition(t *testing.T) {
	t.Parallel()
	e2e.CheckPartition(t, e2e.LastRelease.Program, e2e.Build, e2e.LastRelease.Program)
}

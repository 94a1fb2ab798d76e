package main

import (
	"strings"
	"testing"
)

// The groups of the mesh benchmark must form one cluster.
func TestCapacityMesh(t *testing.T) {
	var out strings.Builder
	err := runCapacityCommand(t.Context(), []string{"mesh", "--binary", buildRouter(t), "--scale", "0.01"}, &out, &out)
	if err != nil || !strings.HasPrefix(out.String(), "4 nodes have stable links") {
		t.Errorf("got the error %v and the output %q", err, &out)
	}
}

package releases

import (
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/e2e/internal/patterns"
)

// TestApplicationPatternsBesideTenthRelease checks that a node's responses also wait for a peer of
// release 0.10.
func TestApplicationPatternsBesideTenthRelease(t *testing.T) {
	t.Parallel()
	patterns.BesideRelease(t, e2e.TenthReleaseBinary).Play(t, patterns.JavaScript, patterns.HTTP)
}

// TestApplicationPatternsBesideEleventhRelease does the same for a peer of release 0.11.
func TestApplicationPatternsBesideEleventhRelease(t *testing.T) {
	t.Parallel()
	patterns.BesideRelease(t, e2e.EleventhReleaseBinary).Play(t, patterns.JavaScript, patterns.HTTP)
}

//go:build unix

package releases

import (
	"regexp"
	"strconv"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/transport/link"
)

// TestEveryReleaseRaisesTheLinkProtocol keeps the protocol usable as the number of a release, by
// which a node refuses all releases before the last one.
func TestEveryReleaseRaisesTheLinkProtocol(t *testing.T) {
	r := e2e.LastRelease
	e2e.NeedCommit(t, r.Commit)

	source, err := e2e.Execute("", "git", "show", r.Commit+":transport/link/config.go")
	must(t, "read the last release's source", err)
	declaration := regexp.MustCompile(`ProtocolMax += (\d+)`).FindStringSubmatch(source)
	if declaration == nil {
		t.Fatalf("transport/link/config.go of release %s declares no ProtocolMax", r.Version)
	}
	released, err := strconv.Atoi(declaration[1])
	must(t, "parse the last release's protocol", err)

	if link.ProtocolMin != released {
		t.Errorf("link.ProtocolMin is %d, want %d, the protocol of release %s", link.ProtocolMin, released, r.Version)
	}
	if link.ProtocolMax != released+1 {
		t.Errorf("link.ProtocolMax is %d, want %d, one more than release %s", link.ProtocolMax, released+1, r.Version)
	}
}

package conformance

import (
	"flag"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"

	"kleeblatt/internal/client/sidecar"
	"kleeblatt/internal/node"
)

var throughSidecar = flag.Bool("sidecar", false, "connect each session through a sidecar of its node")

// differences lists how a sidecar is meant to differ from a node. Each entry has its heading in the
// sidecar's guide, and a pattern for the tests that -sidecar therefore skips.
var differences = []struct{ heading, tests string }{
	{"Transports", `HTTP_01|LPL_|TRP_10|MUX_01_OverQUIC|RAW_14|RAW_05`},
	{"Logins", `AUT_01|AUT_02|AUT_04_Each|AUT_04_CRA|AUT_05|CRA_0|CSG_0`},
	{"Extensions", `ANN_01_ANN_02|OversizedEvent|OversizeReport|OnlyAHistoryPerTopic`},
	{"Progressive call invocations", `PCI_|PPT_01_PPT_07`},
	{"Shutdown", `CLS_02`},
	{"Large events", `RAW_06_PUB_09`},
	{"Limits", `RAW_07|RAW_09|LimitsOfARole`},
	{"Revocations", `RRV_01|SMA_16_RRV_04|SRV_01`},
	{"Refused results", `PPT_05`},
	{"Publication ids", `IDS_01_IDS_03`},
	{"Retained events", `PPT_07_Retained`},
	{"Strict realms", `IDS_06_PVI_10|PVI_09_Response`},
}

// skipDifferences adds the tests of differences to the flag -test.skip.
func skipDifferences() {
	skip := flag.Lookup("test.skip").Value
	var patterns []string
	if own := skip.String(); own != "" {
		patterns = append(patterns, own)
	}

	for _, d := range differences {
		patterns = append(patterns, "^Test("+d.tests+")")
	}
	skip.Set(strings.Join(patterns, "|"))
}

func TestTheGuideListsTheSidecarsDifferences(t *testing.T) {
	guide, err := os.ReadFile("../../../docs/clients/sidecar.md")
	if err != nil {
		t.Fatal(err)
	}

	for _, d := range differences {
		if !strings.Contains(string(guide), "\n| "+d.heading+" |") {
			t.Errorf("the guide has no row %q, although -sidecar skips the tests %s", d.heading, d.tests)
		}
	}
}

// sidecars holds the sidecar of each node that a session has used.
var sidecars struct {
	sync.Mutex
	byNode map[*node.Node]*sidecar.Sidecar
}

// clientURL returns the URL at which the sessions of a node connect.
func clientURL(n *node.Node) (string, error) {
	if !*throughSidecar {
		return n.URLs()[0], nil
	}

	sidecars.Lock()
	defer sidecars.Unlock()
	if s := sidecars.byNode[n]; s != nil {
		return s.URL(), nil
	}

	cfg := sidecar.Config{Listen: "ws://127.0.0.1:0/ws", Log: slog.New(slog.DiscardHandler)}
	cfg.Client.URLs = n.URLs()[:1]
	s, err := sidecar.Start(cfg)
	if err != nil {
		return "", err
	}

	if sidecars.byNode == nil {
		sidecars.byNode = map[*node.Node]*sidecar.Sidecar{}
	}
	sidecars.byNode[n] = s
	return s.URL(), nil
}

// closeNode closes a node, after its sidecar if it has one.
func closeNode(n *node.Node) {
	sidecars.Lock()
	s := sidecars.byNode[n]
	delete(sidecars.byNode, n)
	sidecars.Unlock()

	if s != nil {
		s.Close()
	}
	n.Close()
}

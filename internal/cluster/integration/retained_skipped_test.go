package integration

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

// expectShown is like expect for a page that skips older and repeated values, as the clients do.
func (p *followingPage) expectShown(want string) {
	p.world.T.Helper()
	p.world.Advance(15 * time.Second)

	var got []string
	for line := range strings.Lines(p.Take()) {
		var m []any
		if json.Unmarshal([]byte(line), &m) != nil || m[0] != float64(wamp.Event) {
			continue
		}

		details := m[3].(map[string]any)
		version, isValue := details["_ver"].(float64)
		isCorrection := details["x_correction"] == true || details["_original"] != nil
		if !isValue || (version < p.versions["t.1"] && !isCorrection) {
			continue
		}

		p.versions["t.1"] = version
		if value := m[4].([]any)[0].(string); len(got) == 0 || got[len(got)-1] != value {
			got = append(got, value)
		}
	}

	if strings.Join(got, " ") != want {
		p.world.T.Errorf("the page shows %q, want %q", got, want)
	}
}

// The page has the value of a node that has crashed, and skips the older one that is stored then.
func TestSkippedValueIsCorrectedIfTheMissingOneIsLost(t *testing.T) {
	t.Parallel()
	w := newExpiryWorld(t, 0, nil, "a", "b")
	page := w.openPage(0, "realm1")
	page.versions["t.1"] = float64(wamp.MaxID)
	page.reportMissing("t.1")
	page.expectShown("")

	w.retain(1, "t.1", "stored", "")

	page.expectShown("stored")
}

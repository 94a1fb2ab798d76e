package alarm

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Each alarm has a Prometheus alert of the same severity. The exceptions are critical only for one
// node, which cannot see that the rest of the cluster is well.
func TestAlertRules(t *testing.T) {
	b, err := os.ReadFile("../../../cmd/release/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}

	severities := map[string][]Severity{}
	for _, alert := range strings.Split(string(b), "- alert: ")[1:] {
		severity := regexp.MustCompile(`severity: (\w+)`).FindStringSubmatch(alert)[1]
		for _, m := range regexp.MustCompile(`kleeblatt_alarm\{name="(\w+)"\}`).FindAllStringSubmatch(alert, -1) {
			severities[m[1]] = append(severities[m[1]], Severity(severity))
		}
	}

	exceptions := map[string][]Severity{
		"partition": {Critical, Warning}, "node_lost": {Critical, Warning}, "history_incomplete": {Warning},
	}
	for _, r := range rules {
		want := exceptions[r.name]
		if want == nil {
			want = []Severity{r.severity}
		}
		if !slices.Equal(severities[r.name], want) {
			t.Errorf("the alerts for the alarm %s have the severities %q, want %q", r.name, severities[r.name], want)
		}
		delete(severities, r.name)
	}
	if len(severities) > 0 {
		t.Errorf("alerts for alarms that do not exist: %v", severities)
	}
}

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// These tests check that the alert rules and the dashboard use only metrics and labels that a node
// exports.

// rules is the structure of alerts.yaml.
type rules struct {
	Groups []struct {
		Name  string
		Rules []struct {
			Alert, Record, Expr, For string
			Labels, Annotations      map[string]string
		}
	}
}

func readRules(t *testing.T) (r rules) {
	t.Helper()
	if err := yaml.UnmarshalWithOptions([]byte(shipped(t, "alerts.yaml")), &r, yaml.Strict()); err != nil {
		t.Fatal(err)
	}
	return r
}

// dashboard holds the fields of dashboard.json that the tests check.
type dashboard struct {
	Panels []struct {
		ID         int
		Title      string
		GridPos    struct{ X, Y, W, H int }
		Datasource struct{ UID string }
		Targets    []struct{ Expr, LegendFormat string }
	}
}

func readDashboard(t *testing.T) (d dashboard) {
	t.Helper()
	if err := json.Unmarshal([]byte(shipped(t, "dashboard.json")), &d); err != nil {
		t.Fatal(err)
	}
	return d
}

// exportedMetrics returns the metrics that a node exports, with their labels.
func exportedMetrics(t *testing.T) map[string][]string {
	t.Helper()
	b, err := os.ReadFile("../../internal/ops/telemetry/testdata/metrics.txt")
	if err != nil {
		t.Fatal(err)
	}
	metrics := map[string][]string{"up": nil} // added by Prometheus
	for _, m := range regexp.MustCompile(`(?m)^([a-z_]+)(?:\{(.*)\})? \S+$`).FindAllStringSubmatch(string(b), -1) {
		metrics[m[1]] = nil
		for _, label := range matcher.FindAllStringSubmatch(m[2], -1) {
			metrics[m[1]] = append(metrics[m[1]], label[1])
		}
	}
	if len(metrics) < 100 {
		t.Fatalf("found only %d metrics: check the path and the pattern", len(metrics))
	}
	return metrics
}

var (
	metricInQuery = regexp.MustCompile(`\b(up|(?:kleeblatt|process|go)_[a-z_]+)\b(?:\{([^}]*)\})?`)
	matcher       = regexp.MustCompile(`(\w+)(?:=~|!~|!=|=)"`)
	groupedBy     = regexp.MustCompile(`\bby \(([^)]*)\)`)
	causesInQuery = regexp.MustCompile(`alertname=~?"Kleeblatt\(?([\w|]+)`)
	inLegend      = regexp.MustCompile(`\{\{ ?(?:\$labels\.)?(\w+) ?\}\}`)
)

// strange returns a message for each metric or label in a query or its accompanying text that nodes
// do not export.
func strange(metrics map[string][]string, query, text string) (faults []string) {
	labels := []string{"instance", "job", "cluster", "namespace"} // added by Prometheus
	asked := metricInQuery.FindAllStringSubmatch(query, -1)
	if len(asked) == 0 {
		faults = append(faults, "it asks for no metric")
	}
	var named []string
	for _, m := range asked {
		own, known := metrics[m[1]]
		if !known {
			faults = append(faults, "there is no metric "+m[1])
		}
		labels = append(labels, own...)
		for _, l := range matcher.FindAllStringSubmatch(m[2], -1) {
			named = append(named, l[1])
		}
	}
	for _, m := range groupedBy.FindAllStringSubmatch(query, -1) {
		named = append(named, strings.Split(m[1], ", ")...)
	}
	for _, m := range inLegend.FindAllStringSubmatch(text, -1) {
		named = append(named, m[1])
	}
	for _, l := range named {
		if !slices.Contains(labels, l) {
			faults = append(faults, "there is no label "+l)
		}
	}
	return faults
}

func TestQueryCheckerFindsUnknownMetricsAndLabels(t *testing.T) {
	metrics := map[string][]string{"kleeblatt_a": {"name"}, "kleeblatt_b_bucket": {"le"}, "up": nil}
	for query, faults := range map[string]int{
		`sum by (name, instance) (rate(kleeblatt_a{instance=~"$instance", name="x"}[5m])) > 0`: 0,
		`histogram_quantile(0.9, sum by (le) (rate(kleeblatt_b_bucket[5m])))`:                  0,
		`up{job="kleeblatt"} == 0`:  0,
		`kleeblatt_c`:               1,
		`kleeblatt_a{nome="x"}`:     1,
		`sum by (le) (kleeblatt_a)`: 1,
		`1 == 1`:                    1,
	} {
		if got := strange(metrics, query, "{{instance}}"); len(got) != faults {
			t.Errorf("%s: %q, want %d", query, got, faults)
		}
	}
	if got := strange(metrics, "kleeblatt_a", "{{ $labels.name }}, {{node}}"); len(got) != 1 {
		t.Errorf("a legend with an unknown label: %q", got)
	}
}

func TestAlertRules(t *testing.T) {
	metrics := exportedMetrics(t)
	seen := map[string]bool{}
	for _, g := range readRules(t).Groups {
		for _, r := range g.Rules {
			if r.Record != "" {
				continue
			}
			if seen[r.Alert] || !strings.HasPrefix(r.Alert, "Kleeblatt") {
				t.Errorf("%q: no name of ours, or twice", r.Alert)
			}
			seen[r.Alert] = true
			if r.Annotations["summary"] == "" || r.Annotations["description"] == "" || r.Labels["severity"] == "" {
				t.Errorf("%s: no summary, description or severity", r.Alert)
			}

			// An alert sees only the current state of those that precede it.
			for _, m := range causesInQuery.FindAllStringSubmatch(r.Expr, -1) {
				for cause := range strings.SplitSeq(m[1], "|") {
					if !seen["Kleeblatt"+cause] {
						t.Errorf("%s is held back by Kleeblatt%s, which is not an earlier alert", r.Alert, cause)
					}
				}
			}

			for _, fault := range strange(metrics, r.Expr, r.Annotations["summary"]) {
				t.Errorf("alert %s does not match the exported metrics: %s", r.Alert, fault)
			}
		}
	}
}

func TestDashboard(t *testing.T) {
	const width = 24
	metrics := exportedMetrics(t)
	ids := map[int]bool{}
	taken := map[[2]int]string{}
	for _, p := range readDashboard(t).Panels {
		if ids[p.ID] || p.Datasource.UID != "${datasource}" || len(p.Targets) == 0 {
			t.Errorf("%s: duplicate id, no query, or a data source other than the selected one", p.Title)
		}
		ids[p.ID] = true
		for x := p.GridPos.X; x < p.GridPos.X+p.GridPos.W; x++ {
			for y := p.GridPos.Y; y < p.GridPos.Y+p.GridPos.H; y++ {
				if other := taken[[2]int{x, y}]; other != "" || x >= width {
					t.Fatalf("%s overlaps %q, or exceeds the page width", p.Title, other)
				}
				taken[[2]int{x, y}] = p.Title
			}
		}
		for _, q := range p.Targets {
			for _, fault := range strange(metrics, q.Expr, q.LegendFormat) {
				t.Errorf("panel %q does not match the exported metrics: %s", p.Title, fault)
			}
		}
	}
}

// promtool accepts the alert rules and the dashboard's queries.
func TestPromtool(t *testing.T) {
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is not installed; Debian has it in the package prometheus")
	}
	type rule struct {
		Record string `json:"record"`
		Expr   string `json:"expr"`
	}
	var queries []rule
	variables := strings.NewReplacer("$__rate_interval", "5m", "$instance", ".*")
	for _, p := range readDashboard(t).Panels {
		for i, q := range p.Targets {
			queries = append(queries, rule{fmt.Sprintf("panel:%d:%d", p.ID, i), variables.Replace(q.Expr)})
		}
	}
	// JSON is valid YAML
	b, err := json.Marshal(map[string]any{"groups": []any{map[string]any{"name": "dashboard", "rules": queries}}})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "dashboard.yaml")
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(promtool, "check", "rules", "alerts.yaml", file).CombinedOutput(); err != nil {
		t.Errorf("promtool rejected the alerts or the dashboard's queries: %v\n%s", err, out)
	}
}

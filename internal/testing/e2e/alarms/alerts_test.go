//go:build unix

package alarms

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// scraped is one Prometheus scrape of a cluster, as values by series.
type scraped map[string]string

// scrapeAll fetches from all nodes the metrics that text mentions.
func scrapeAll(c *e2e.Cluster, text string) scraped {
	c.T.Helper()
	all := scraped{}
	web := &http.Client{Timeout: 3 * time.Second}
	for _, p := range c.Nodes {
		target := fmt.Sprintf(`instance=%q,job="kleeblatt"}`, p.Name)
		p.HTTP = web
		code, body, err := p.Get("/metrics")
		if err != nil || code != http.StatusOK {
			all["up{"+target] = "0"
			continue
		}
		all["up{"+target] = "1"
		for line := range strings.Lines(string(body)) {
			if strings.HasPrefix(line, "#") {
				continue
			}
			at := strings.LastIndexByte(line, ' ')
			name, labels, labelled := strings.Cut(line[:at], "{")
			if !strings.Contains(text, name) {
				continue
			}
			if labelled {
				labels = strings.TrimSuffix(labels, "}") + ","
			}
			v, err := strconv.ParseFloat(strings.TrimSpace(line[at:]), 64)
			if err != nil {
				c.T.Fatalf("the metric line %q has an invalid value: %v", line, err)
			}
			all[name+"{"+labels+target] = strconv.FormatFloat(v, 'f', -1, 64)
		}
	}
	return all
}

// TestProcessAlertRules freezes a node and runs the alert rules in promtool, with scrapes from
// before and after. No rule may fire before the fault. Afterwards, only one warning may fire.
func TestProcessAlertRules(t *testing.T) {
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is not installed; Debian has it in the package prometheus")
	}
	file := e2e.Path("cmd/release/alerts.yaml")
	rules := e2e.ReadFile(t, file)
	c := e2e.StartCluster(t, 3)
	before := scrapeAll(c, rules)
	c.Nodes[2].Signal(syscall.SIGSTOP)
	for _, p := range c.Nodes[:2] {
		e2e.Eventually(t, p.Name+" reports a partition", func() bool {
			return p.Metric("kleeblatt_alarm", "partition") == 1
		})
	}
	after := scrapeAll(c, rules)

	const (
		firing = `count by (alertname, instance, severity) (ALERTS{alertstate="firing"})`
		cutAt  = 4 // samples before the partition
	)
	type object map[string]any
	var series []object
	for name, was := range before {
		is, there := after[name]
		if !there {
			is = "stale"
		} else {
			is += "x40"
		}
		series = append(series, object{"series": name, "values": fmt.Sprintf("%sx%d %s", was, cutAt-1, is)})
	}
	expected := []object{{"labels": `{alertname="KleeblattDown", instance="n3", severity="warning"}`, "value": 1}}
	b, err := json.Marshal(object{ // JSON is valid YAML
		"rule_files": []string{file}, "evaluation_interval": "15s",
		"tests": []object{{"interval": "15s", "input_series": series, "promql_expr_test": []object{
			{"expr": firing, "eval_time": "45s"},
			{"expr": firing, "eval_time": "4m", "exp_samples": expected},
		}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	played := testutil.TempFile(t, "played.yaml", string(b))
	if out, err := exec.Command(promtool, "test", "rules", played).CombinedOutput(); err != nil {
		t.Errorf("the alert rules failed promtool's test with the scraped metrics: %v\n%s", err, out)
	}
}

package main

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

// nodeState is what Prometheus sees of a node from the third minute on.
type nodeState struct {
	isDown, isUnlisted, isNotReady bool
	lostPeers                      int
	alarms                         string // separated by spaces
}

type object map[string]any

// series returns the samples of the node for every minute, of which the first two are healthy.
func (n nodeState) series(cluster string, index int) (all []object) {
	add := func(name, labels string, before, after int) {
		values := fmt.Sprintf("%dx1 %dx30", before, after)
		if n.isUnlisted || (n.isDown && name != "up") {
			values = fmt.Sprintf("%dx1 stale", before)
		}
		all = append(all, object{
			"series": fmt.Sprintf(
				`%s{%sjob="kleeblatt",cluster=%q,instance="%s%d"}`,
				name,
				labels,
				cluster,
				cluster,
				index+1,
			),
			"values": values,
		})
	}
	oneUnless := map[bool]int{false: 1}

	add("up", "", 1, oneUnless[n.isDown])
	add("kleeblatt_ready", "", 1, oneUnless[n.isNotReady])
	add("kleeblatt_nodes", `state="reachable",`, 2, 2-n.lostPeers)
	for name := range strings.FieldsSeq(n.alarms) {
		add("kleeblatt_alarm", fmt.Sprintf("name=%q,", name), 0, 1)
	}
	return all
}

func TestOneCauseFiresOneAlert(t *testing.T) {
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is not installed; Debian has it in the package prometheus")
	}

	const effects = " history_incomplete history_under_replicated seed_unreachable node_forgotten slow_link"
	var (
		down        = nodeState{isDown: true}
		sawCrash    = nodeState{lostPeers: 1, alarms: "node_lost" + effects}
		sawSilence  = nodeState{lostPeers: 1, alarms: "partition" + effects}
		alone       = nodeState{lostPeers: 2, alarms: "partition acks_withheld" + effects}
		lacksDisk   = nodeState{lostPeers: 1, alarms: "node_lost acks_withheld" + effects}
		settingsOff = nodeState{alarms: "settings_differ"}
	)
	everywhere := func(alarms string) [3]nodeState {
		return [3]nodeState{{alarms: alarms}, {alarms: alarms}, {alarms: alarms}}
	}

	var tests []object
	for cause, c := range map[string]struct {
		nodes [3]nodeState
		want  string // the name and severity of each alert
	}{
		"nothing":              {},
		"a crash":              {[3]nodeState{sawCrash, sawCrash, down}, "Down warning"},
		"a lost machine":       {[3]nodeState{sawSilence, sawSilence, down}, "Down warning"},
		"a lost pod":           {[3]nodeState{sawSilence, sawSilence, {isUnlisted: true}}, "NodeLost warning"},
		"a stuck start":        {[3]nodeState{sawCrash, sawCrash, {isNotReady: true, lostPeers: 2}}, "NotReady warning"},
		"two lost machines":    {[3]nodeState{alone, down, down}, "ClusterDown critical"},
		"a power cut":          {[3]nodeState{down, down, down}, "ClusterDown critical"},
		"a cut-off node":       {[3]nodeState{sawSilence, sawSilence, alone}, "Partition critical"},
		"a resetting firewall": {[3]nodeState{sawCrash, sawCrash, {}}, "Partition critical"},
		"a lost zone of two":   {[3]nodeState{lacksDisk, lacksDisk, down}, "AcksWithheld critical"},
		"a lost address": {
			[3]nodeState{sawSilence, sawSilence, {lostPeers: 2, alarms: "address_lost partition"}}, "AddressLost critical",
		},
		"a full disk": {
			[3]nodeState{{alarms: "disk_behind acks_withheld"}, {alarms: "history_under_replicated"}}, "DiskBehind critical",
		},
		"too few descriptors": {[3]nodeState{{alarms: "descriptors_short clients_refused"}}, "DescriptorsShort critical"},
		"a starved node": {
			[3]nodeState{{alarms: "node_starved node_saturated"}, {alarms: "slow_link"}}, "NodeStarved warning",
		},
		"a mistake in one file": {[3]nodeState{{alarms: "reload_failed settings_differ"}, settingsOff, settingsOff}, "ReloadFailed warning"},
		"an issuer that is down": {
			everywhere("token_keys_missing token_keys_unreachable logins_failing"), "TokenKeysMissing critical",
		},
		"a wrong password":        {everywhere("user_locked_out logins_throttled"), "UserLockedOut warning"},
		"a backend that is down":  {everywhere("backend_failing recheck_failing calls_failing"), "BackendFailing warning"},
		"a database that is down": {everywhere("postgres_failing postgres_behind"), "PostgresFailing critical"},
		"a crash and an old certificate": {
			[3]nodeState{sawCrash, {lostPeers: 1, alarms: "node_lost certificate_ends"}, down},
			"Down warning, CertificateEnds warning",
		},
	} {
		// A second cluster is partitioned, which must neither hide nor add an alert.
		var series []object
		for i, n := range c.nodes {
			series = append(series, n.series("a", i)...)
			series = append(series, sawSilence.series("b", i)...)
		}

		var want []object
		for alert := range strings.SplitSeq(c.want, ", ") {
			if name, severity, ok := strings.Cut(alert, " "); ok {
				labels := fmt.Sprintf(`{alertname="Kleeblatt%s",severity=%q}`, name, severity)
				want = append(want, object{"labels": labels, "value": 1})
			}
		}

		const everFired = `count by (alertname, severity) (max_over_time(ALERTS{alertstate="firing",cluster="a"}[30m]))`
		tests = append(tests, object{
			"name": cause, "interval": "1m", "input_series": series,
			"promql_expr_test": []object{{"expr": everFired, "eval_time": "20m", "exp_samples": want}},
		})
	}

	rules, err := filepath.Abs("alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	// JSON is valid YAML.
	b, err := json.Marshal(object{"rule_files": []string{rules}, "evaluation_interval": "1m", "tests": tests})
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(promtool, "test", "rules", testutil.TempFile(t, "causes.yaml", string(b))).
		CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}

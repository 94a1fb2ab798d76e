package alarm

import (
	"strings"
	"testing"
	"time"
)

func TestForgetAfterIsAdvisedOnlyWhereItActs(t *testing.T) {
	for peers, want := range map[int]bool{1: false, 2: true} {
		f := well()
		f.Now = noon
		f.Nodes = f.Nodes[:peers]
		f.Nodes[0].State = Crashed

		began, _ := new(Tracker).Update(f)

		if len(began) != 1 {
			t.Fatalf("a crash raised %v, want one alarm", began)
		}
		if strings.Contains(began[0].Remedy, "forget_after") != want {
			t.Errorf("with %d peers, the remedy is %q; want advice of forget_after: %t", peers, began[0].Remedy, want)
		}
	}
}

func TestOnlyALimitWithASettingIsToBeRaised(t *testing.T) {
	for limit, want := range map[string]string{
		"limits.calls":        "raise the limit",
		"cleared histories":   "raise limits.history_bytes",
		"retained event size": "This limit is fixed",
		"bridge_requests":     "This limit is fixed",
		"http_memory":         "more memory",
	} {
		var tracker Tracker
		f := well()
		f.Now = noon
		tracker.Update(f)

		f.Limited = []Count{{limit, 1}}
		began, _ := tracker.Update(f)

		if len(began) != 1 {
			t.Fatalf("reaching %s raised %v, want one alarm", limit, began)
		}
		if !strings.Contains(began[0].Remedy, want) {
			t.Errorf("the remedy for %s is %q, want it to contain %q", limit, began[0].Remedy, want)
		}
	}
}

func TestRemedyNamesTheLostNode(t *testing.T) {
	var tracker Tracker
	tracker.Update(Facts{Now: time.Unix(1e9, 0), Nodes: []Node{{Name: "n1", State: Crashed}, {Name: "n3"}}})

	if alarms := tracker.Alarms(); len(alarms) != 1 || !strings.Contains(alarms[0].Remedy, "kleeblatt forget n1") {
		t.Errorf("alarms: %+v", alarms)
	}
}

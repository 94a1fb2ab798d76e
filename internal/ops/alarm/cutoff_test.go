package alarm

import (
	"strings"
	"testing"
	"time"
)

func TestCutOffNodeBlamesItselfFirst(t *testing.T) {
	now := time.Unix(1e9, 0)
	f := Facts{Now: now, Name: "n1", IsInMinority: true, Nodes: []Node{
		{Name: "n2", State: Unreachable, Since: now, AbsentWithHistory: true},
		{Name: "n3", State: Unreachable, Since: now, AbsentWithHistory: true},
	}}

	var tracker Tracker
	tracker.Update(f)
	f.Now = now.Add(time.Minute)
	tracker.Update(f)

	if summary := f.Summary(f.Now); !strings.HasPrefix(summary, "This node is cut off from most of the cluster.") {
		t.Errorf("the summary is %q", summary)
	}
	if len(tracker.Alarms()) == 0 {
		t.Fatal("no alarm")
	}
	for _, a := range tracker.Alarms() {
		said := a.Text + " " + a.Remedy
		if !strings.Contains(said, "this node is cut off") || strings.Contains(said, "kleeblatt forget") {
			t.Errorf("the alarm %s says: %s", a.Name, said)
		}
	}
}

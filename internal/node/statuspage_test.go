package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/ops/timeline"
)

// A long poll of the status page wakes at the next snapshot, which has the nodes, the measurements
// and the events.
func TestStatusPageLongPoll(t *testing.T) {
	n := sharedCluster(t, 2)[0]
	eventually(t, "a snapshot has both other nodes and a measurement", func() bool {
		l := n.Look()
		select {
		case <-l.Next:
		case <-time.After(patience):
			t.Fatal("the node took no new snapshot")
		}
		reached := func(name string) bool {
			return slices.ContainsFunc(l.Nodes, func(x alarm.Node) bool {
				return x.Name == name && x.State == alarm.Reachable
			}) &&
				slices.ContainsFunc(l.Past.Events, func(e timeline.Event) bool {
					return e.Text == "node "+name+" is reachable"
				})
		}
		return reached("n2") && reached("n3") && len(l.Past.Points) > 0 && l.Past.Points[0].Memory > 0
	})
}

func TestExplainForOperators(t *testing.T) {
	n := sharedCluster(t, 2)[0]
	answer, err := n.Explain("realm1", "com.example.x")
	if err != nil || !strings.HasPrefix(string(answer), `{"uri":"com.example.x","realm":"realm1","node":"n1"`) {
		t.Errorf("explaining com.example.x gave %s (error %v), want its URI, realm1 and n1 first", answer, err)
	}
	for _, c := range [][2]string{{"nowhere", "com.x"}, {"realm1", "two words"}} {
		if answer, err := n.Explain(c[0], c[1]); err == nil {
			t.Errorf("explaining the invalid realm or URI %q gave %s, want an error", c, answer)
		}
	}
}

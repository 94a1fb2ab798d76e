package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/alarm"
	"kleeblatt/internal/timeline"
)

// What has happened is told once, in words, and by an alarm where there is one.
func TestNotable(t *testing.T) {
	at := time.Unix(1000, 0)
	cut := alarm.Alarm{Severity: alarm.Critical, Since: at.Add(-40 * time.Second), Text: "node n3 is not responding"}
	ready := &readiness{ready: true, reason: reasonReady}
	nodes := func(n2, n3 alarm.State) []alarm.Node {
		return []alarm.Node{{Name: "n2", State: n2}, {Name: "n3", State: n3}}
	}
	var r record
	var before alarm.Facts
	for _, c := range []struct {
		nodes        []alarm.Node
		ready        *readiness
		began, ended []alarm.Alarm
		want         string
	}{
		{nil, &readiness{reason: "starting"}, nil, nil, "news: this node is not accepting clients: starting"},
		{nodes(alarm.Reached, alarm.Joining), ready, nil, nil, "news: this node is accepting clients, news: node n2 is reachable"},
		{nodes(alarm.Reached, alarm.Reached), ready, nil, nil, "news: node n3 is reachable"},
		{nodes(alarm.Reached, alarm.Reached), ready, nil, nil, ""},
		{nodes(alarm.Left, alarm.CutOff), ready, []alarm.Alarm{cut}, nil, "news: node n2 shut down gracefully, critical: node n3 is not responding"},
		{nodes(alarm.Left, alarm.Reached), ready, nil, []alarm.Alarm{cut}, "over: resolved after 40 s: node n3 is not responding"},
		{nodes(alarm.Reached, alarm.Reached), ready, nil, nil, "news: node n2 is reachable"},
	} {
		told := len(r.past.Snapshot().Events)
		now := alarm.Facts{Now: at, Nodes: c.nodes}
		r.look(&before, &now, c.ready, c.began, c.ended)
		before = now
		var got []string
		for _, e := range r.past.Snapshot().Events[told:] {
			got = append(got, string(e.Kind)+": "+e.Text)
		}
		if text := strings.Join(got, ", "); text != c.want {
			t.Errorf("got  %s\nwant %s", text, c.want)
		}
	}
}

// A page that waits is woken by the next look, and sees the nodes, what was measured and what has happened.
func TestLook(t *testing.T) {
	n := sharedCluster(t, 2)[0]
	eventually(t, "a look shows both other nodes and a measurement", func() bool {
		l := n.Look()
		select {
		case <-l.Next:
		case <-time.After(patience):
			t.Fatal("the node does not look again")
		}
		reached := func(name string) bool {
			return slices.ContainsFunc(l.Nodes, func(x alarm.Node) bool { return x.Name == name && x.State == alarm.Reached }) &&
				slices.ContainsFunc(l.Past.Events, func(e timeline.Event) bool { return e.Text == "node "+name+" is reachable" })
		}
		return reached("n2") && reached("n3") && len(l.Past.Points) > 0 && l.Past.Points[0].Memory > 0
	})
}

func TestExplainForOperators(t *testing.T) {
	n := sharedCluster(t, 2)[0]
	answer, err := n.Explain("realm1", "com.example.x")
	if err != nil || !strings.HasPrefix(string(answer), `{"uri":"com.example.x","realm":"realm1","node":"n1"`) {
		t.Errorf("%s %v", answer, err)
	}
	for _, c := range [][2]string{{"nowhere", "com.x"}, {"realm1", "two words"}, {"realm1", ""}} {
		if answer, err := n.Explain(c[0], c[1]); err == nil {
			t.Errorf("%q: %s", c, answer)
		}
	}
}

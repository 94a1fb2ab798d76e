package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/router/metaapi"
)

// listRooms lists the topics below room. in small pages.
func (w *durableWorld) listRooms(node string) (topics []string, isComplete bool) {
	n := w.node(node)
	lister := metaapi.HistoryAdmin{Realms: n.Realms()}
	lister.ClusterLoop.RunOnClusterLoop = func(start func(*metaapi.Service, func(int, error))) (int, error) {
		result := errors.New("no response")
		n.Later(0, func() { start(n.Meta(), func(_ int, err error) { result = err }) })
		w.Advance(6 * time.Second)
		return 0, result
	}

	q := admin.HistoryTopicQuery{Realm: "realm1", Prefix: "room.", Limit: 7}
	for {
		page, err := lister.ListTopics(q)
		if err != nil {
			w.T.Fatal(err)
		}
		for _, t := range page.Topics {
			topics = append(topics, t.Topic)
		}

		if page.NextPageAfter == "" {
			return topics, page.Complete
		}
		q.After = page.NextPageAfter
	}
}

func TestHistoryListCoversTheCluster(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a", "b", "c", "d")
	var want []string
	for i := range 30 {
		want = append(want, fmt.Sprintf("room.%02d", i))
		w.publish("b", "realm1", "", want[i], "x")
	}

	expect := func(situation string, wantComplete bool) {
		got, isComplete := w.listRooms("a")
		if !slices.Equal(got, want) {
			t.Errorf("%s, the list is %v, want %v", situation, got, want)
		}
		if isComplete != wantComplete {
			t.Errorf("%s, complete is %t, want %t", situation, isComplete, wantComplete)
		}
	}
	expect("with all nodes", true)

	w.crash("d")
	w.Advance(time.Minute)
	expect("after a crash", false)
}

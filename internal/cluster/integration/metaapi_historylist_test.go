package integration

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/ops/metaapi"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

// listRooms lists the topics below room. in small pages.
func listRooms(w *simtest.World) (topics []string, isComplete bool) {
	n := w.Nodes[0]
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
	w := &simtest.TenantWorld{
		World:   simtest.NewWorld(t, 2),
		Clients: map[*simtest.Loop]map[transport.ConnID]*simtest.Tenant{},
	}
	w.Configure = func(c *simnode.Config) {
		c.TopicHistories = route.TopicHistories{
			{Match: wamp.Prefix, Pattern: "room.", TopicLimits: route.TopicLimits{Events: 3}},
		}
	}
	w.StartCluster(2, "a", "b", "c", "d")
	w.Advance(5 * time.Second)

	publisher := w.Join(1, "realm1")
	var want []string
	for i := range 30 {
		want = append(want, fmt.Sprintf("room.%02d", i))
		publisher.Must("[17,", `[16,1,{"acknowledge":true},%q]`, want[i])
	}

	expect := func(situation string, wantComplete bool) {
		got, isComplete := listRooms(w.World)
		if !slices.Equal(got, want) {
			t.Errorf("%s, the list is %v, want %v", situation, got, want)
		}
		if isComplete != wantComplete {
			t.Errorf("%s, complete is %t, want %t", situation, isComplete, wantComplete)
		}
	}
	expect("with all nodes", true)

	w.SetPartitioned(w.Nodes[3], true)
	w.Advance(time.Minute)
	expect("during a partition", false)
}

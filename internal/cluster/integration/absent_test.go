package integration

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/chaos/simnode/simtest"
	"kleeblatt/internal/store/revocation/replica"
)

func TestNewNodeConfirmsNoRecheckForAStalledOne(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "crashed", "stalled")
	w.Advance(time.Second)
	a := w.Nodes[0]
	w.Kill(w.Nodes[1])
	w.SetMember(a, w.Nodes[1], false)
	w.SetPartitioned(w.Nodes[2], true)
	w.Advance(time.Minute)
	joined := w.Start("new", 1)
	w.SetMember(a, joined, true)
	w.SetMember(joined, a, true)
	for _, want := range [][]string{{"stalled"}, nil} {
		w.Advance(time.Second)
		var result replica.Result
		joined.Later(0, func() { joined.Cluster().RecheckUser("realm1", "bob", func(r replica.Result) { result = r }) })
		w.Run()
		if result.Confirmed != 2 || !slices.Equal(result.Unconfirmed, want) {
			t.Errorf("got %+v, want %q unconfirmed", result, want)
		}
		a.Later(0, func() { a.Cluster().Forget("stalled") })
	}
}

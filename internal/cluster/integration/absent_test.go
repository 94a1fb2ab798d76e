package integration

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/cluster/revocations"
	"kleeblatt/internal/testing/simnode/simtest"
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
		var result revocations.Result
		joined.Later(0, func() {
			joined.Cluster().RecheckUser("realm1", "bob", func(r revocations.Result) { result = r })
		})
		w.Run()
		if result.Confirmed != 2 || !slices.Equal(result.Unconfirmed, want) {
			t.Errorf("got %+v, want %q unconfirmed", result, want)
		}
		a.Later(0, func() { a.Cluster().Forget("stalled") })
	}
}

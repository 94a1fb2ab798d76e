package worker_test

import (
	"slices"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// The publisher's worker allocates only the event that it passes to the tables.
func TestRetainedPublicationAllocs(t *testing.T) {
	const subscribe = `[32,1,{"get_retained":true,"x_corrections":true},"a.b"]`
	publish := routertest.EncodeFromJSON(t, wamp.JSON, `[16,1,{"retain":true},"a.b",[1]]`)

	local := routertest.NewBench(t, 2)
	local.Join(wamp.JSON, subscribe)
	local.Tables.Propose(route.Op{Kind: route.OpSubscribe, Worker: 1, Realm: "r", URI: "a.b"}, 1, 1, nil)
	local.Tables.Applied(1, nil)
	local.Tables.Commit()
	publisher, _ := local.Join(wamp.JSON)
	fx := local.FeedMessage(publisher, publish)
	posted := slices.IndexFunc(fx, func(e session.Effect) bool { return e.Kind == session.FxPostToWorker })
	frame := slices.Clone(fx[posted].Bytes)

	if n := testing.AllocsPerRun(100, func() { local.FeedMessage(publisher, publish) }); n != 1 {
		t.Errorf("the publication takes %v allocations, want 1", n)
	}

	remote := routertest.NewBench(t, 1)
	remote.Join(wamp.JSON, subscribe)
	remote.Join(wamp.MsgPack, subscribe)
	remote.ExpectNoAllocs("live event", func() {
		remote.ExpectEffectKinds(remote.Step(worker.Input{Kind: worker.InFrame, Node: 3, Bytes: frame}),
			session.FxFanout, session.FxFanout)
	})
}

package worker_test

import (
	"fmt"
	"math/rand/v2"

	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// This example drives a Worker and its Tables as an event loop does, with two sessions and no
// sockets.
func Example() {
	realms, err := route.NewRealms(route.RealmConfig{Name: "realm1"})
	if err != nil {
		panic(err)
	}
	tbl := tables.New(tables.Config{NodeName: "n1", Key: []byte("secret"), Realms: realms})
	w := worker.NewWorker(session.Config{
		Count:  1,
		Node:   "n1",
		Realms: realms,
		Rand:   rand.New(rand.NewPCG(1, 2)).Uint64,
	})

	var step func(in worker.Input)
	apply := func(op route.Op, token uint64) {
		fx := tbl.Propose(op, token, 0, nil)
		for i := 0; i < len(fx); i++ {
			switch e := fx[i]; e.Kind {
			case tables.TxPropose: // a replicator would notify the other nodes here
				fx = tbl.Applied(e.Token, fx)
			case tables.TxBarrier: // and wait for them here
				fx = tbl.Barrier(e.Token, 0, 0, fx)
			case tables.TxProposalResult:
				tbl.Commit()
				step(worker.Input{Kind: worker.InProposalResult, Token: e.Token, ID: e.ID, Err: e.Err})
			}
		}
	}
	step = func(in worker.Input) {
		for _, e := range w.Step(&in, nil) {
			switch e.Kind {
			case session.FxSend:
				fmt.Printf("%d gets message %s\n", e.Conn, e.Bytes[1:3])
			case session.FxFanout:
				fmt.Printf("%d get message %s\n", e.Conns, e.Bytes[1:3])
			case session.FxPropose:
				apply(*e.Op, e.Token)
			}
		}
	}
	for conn := session.Conn(1); conn <= 2; conn++ {
		step(worker.Input{Kind: worker.InOpened, Conn: conn, Serializer: wamp.JSON})
		step(worker.Input{
			Kind:  worker.InMessage,
			Conn:  conn,
			Bytes: []byte(`[1,"realm1",{"roles":{"publisher":{},"subscriber":{}}}]`),
		})
	}
	step(worker.Input{Kind: worker.InMessage, Conn: 1, Bytes: []byte(`[32,1,{},"com.example.news"]`)})
	step(worker.Input{Kind: worker.InMessage, Conn: 2, Bytes: []byte(`[16,1,{},"com.example.news",["hello"]]`)})
	// Output:
	// 1 gets message 2,
	// 2 gets message 2,
	// 1 gets message 33
	// [1] get message 36
}

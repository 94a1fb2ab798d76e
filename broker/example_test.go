package broker_test

import (
	"fmt"

	"kleeblatt/broker"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
)

// This example matches a publication against the index, applies its filter and delivers it to the
// sessions of this worker.
func Example() {
	const worker, id = 0, 4711
	key := topics.Key{Match: wamp.Prefix, Topic: "com.shop."}

	var local broker.Local
	var index *topics.Index
	for _, slot := range []broker.Slot{7, 3, 5} {
		first, _ := local.Add(id, slot)
		if first { // only the first local subscriber changes the index
			index = index.WithWorker(key, id, worker, true)
		}
	}
	index = index.WithNode(key, id, 2, true)

	filter := topics.Filter{Has: topics.HasExclude, Exclude: []uint64{103}}
	for _, entry := range index.Match([]byte("com.shop.price"), nil) {
		for _, slot := range local.Subscribers(entry.ID) {
			session := 100 + uint64(slot)
			fmt.Println("session", session, filter.Admits(session, "", ""))
		}
		for node := range entry.Nodes.Each {
			fmt.Println("one relay frame to node", node)
		}
	}

	// Output:
	// session 107 true
	// session 103 false
	// session 105 true
	// one relay frame to node 2
}

package baseline

import "testing"

// With etcd/raft, a node that joins after log compaction receives the tables in
// a snapshot.
func TestEtcdSnapshot(t *testing.T) {
	t.Parallel()
	l := newLab(t, Config{Tables: "raft-etcd", Voters: 3}, 1)
	log := l.ends[0].journal.(*etcdLog)
	log.call(func() {
		log.every = 1
		log.keeps = 0
	})
	if _, err := l.client(0).Register(ctx(t), "old.procedure", nil, nothing); err != nil {
		t.Fatal(err)
	}
	l.eventually("log compaction", func() bool {
		first := make(chan uint64, 1)
		log.call(func() {
			i, _ := log.drive.store.FirstIndex()
			first <- i
		})
		return <-first > 3 // the bootstrap entry, the leader's empty entry and the node's first entry
	})
	l.add()
	if err := l.nodes[1].WaitReady(testTimeout); err != nil {
		t.Fatal(err)
	}
	l.calls(1, "old.procedure")
	l.expectEvent(0, 1, "after.snapshot")
}

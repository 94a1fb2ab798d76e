package baseline

import (
	"log/slog"
	"sync"
	"testing"
	"time"
)

// Closing the log must not hang while peers flood it with proposals. The
// library never completes the futures of entries that it still holds at
// shutdown.
func TestCloseUnderLoad(t *testing.T) {
	for range 5 {
		l, err := openLog("127.0.0.1:0", "", "n0", 1, true, styles["raft-lan"], slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		var mu sync.Mutex
		taken := 0
		busy := make(chan struct{})
		l.onLoop = func(f func()) {
			mu.Lock()
			defer mu.Unlock()
			f()
		}
		l.retry = func() {}
		l.onCommit = func(*entry) {
			taken++
			if taken == 100 {
				close(busy)
			}
		}
		if err := l.start(); err != nil {
			t.Fatal(err)
		}
		l.bootstrap()
		leads := time.NewTicker(time.Millisecond)
		for !l.leads() {
			<-leads.C
		}
		leads.Stop()
		var all sync.WaitGroup
		for i := range 16 {
			e := &entry{kind: change, node: "n1", epoch: 1, seq: uint64(i)}
			b := appendFrame(nil, e.append(nil))
			all.Go(func() {
				for l.ctx.Err() == nil { // the log disconnects when its Raft state changes
					c, err := dial(l.self.addr, time.Second, forProposals)
					if err != nil {
						continue
					}
					for err == nil {
						_, err = c.Write(b)
					}
					c.Close()
				}
			})
		}
		<-busy
		l.close()
		all.Wait()
	}
}

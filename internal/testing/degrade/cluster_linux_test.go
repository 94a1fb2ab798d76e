package degrade

import (
	"context"
	"net"
	"strconv"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/node"
	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/wamp"
)

// testTimeout bounds the wait for expected events. Only a failing test reaches
// it.
const testTimeout = 60 * time.Second

// behind starts a proxy on the loopback address proxy, and a node behind it
// that advertises that address. Both use the same ports.
func behind(t *testing.T, proxy string, profile Profile, join ...string) (*node.Node, *Proxy) {
	t.Helper()
	gossip := strconv.Itoa(ports.New(t))
	link := strconv.Itoa(ports.New(t))
	words := []string{"--listen", "ws://127.0.0.1:0/ws", "--admin", "off", "--gossip", "127.0.0.1:" + gossip, "--link",
		"127.0.0.1:" + link,
		"--advertise", proxy, "--same-host", "tcp", "--workers", "2", "--insecure"}
	for _, j := range join {
		words = append(words, "--join", j)
	}
	p := start(t, Options{Profile: profile, Seed: 1, Pairs: []Pair{
		{net.JoinHostPort(proxy, gossip), "127.0.0.1:" + gossip}, {net.JoinHostPort(proxy, link), "127.0.0.1:" + link},
	}})
	n := nodetest.Start(t, words...)
	return n, p
}

// Two nodes join and route messages although both gossip and their link pass
// through impaired proxies. Messages arrive exactly once and in order.
func TestCluster(t *testing.T) {
	a, pa := behind(t, "127.0.0.77", rough)
	b, pb := behind(t, "127.0.0.78", rough, a.GossipAddr())
	for _, flow := range []string{bench.PubSub, bench.RPC} {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		measured := false
		for d := 300 * time.Millisecond; !measured; d *= 2 { // a slow machine may complete nothing in a short run
			rep, err := bench.Run(ctx, bench.Config{
				Flow: flow, Client: client.Config{URLs: a.URLs(), Serializer: wamp.MsgPack}, ReceiverURLs: b.URLs(),
				Duration: d,
				Senders:  2, Receivers: 2, Topics: 1, Concurrency: 4, PayloadBytes: 128, InFlight: 8,
			})
			if err != nil {
				t.Fatal(err)
			}
			measured = rep.Latency.Count > 0
			if !rep.Clean() || rep.Received == 0 || (measured && rep.Latency.P50 < 1000) {
				t.Errorf("flow %s reported %+v, want a clean run with deliveries and a median of at least 1 ms",
					flow, rep)
			}
		}
	}
	// either node may dial the link
	x := pa.Stats()
	y := pb.Stats()
	if x[There].Datagrams == 0 || y[There].Datagrams == 0 || x[There].Bytes+y[There].Bytes == 0 ||
		x[Back].Bytes+y[Back].Bytes == 0 {
		t.Errorf("traffic bypassed the proxies: %+v, %+v", x, y)
	}
}

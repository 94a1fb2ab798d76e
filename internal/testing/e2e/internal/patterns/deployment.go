//go:build linux

package patterns

import (
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"kleeblatt/internal/testing/degrade"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/task"
)

const (
	// linkDelay is the one-way delay of a slow link. It is longer than a client needs to react to a
	// response, and leaves the peer near.
	linkDelay = 5 * time.Millisecond
	// linkProxyHost is the loopback address that the nodes advertise.
	linkProxyHost = "127.0.0.80"

	// farRoundTrip is the round trip from which a node does not wait for a peer.
	farRoundTrip = 30 * time.Millisecond
	// skipTime covers the time for which a node skips a peer that has missed the limit of a wait.
	skipTime = 3 * time.Second

	maxRepeats  = 20
	repeatPause = 500 * time.Millisecond
)

// A Deployment is a running cluster and the addresses at which clients reach it.
type Deployment struct {
	cluster *e2e.Cluster
	// addresses are those of the nodes, or of a proxy in front of them.
	addresses []string

	timeouts     float64   // the waits that had reached their limit at the last check
	skippedUntil time.Time // until then, a node may be skipping a peer
	rounds       int       // makes the URIs of each round unique
}

// OneNode starts a single node.
func OneNode(t *testing.T) *Deployment {
	c := e2e.StartCluster(t, 1, "--bridge", "realm1")
	return &Deployment{cluster: c, addresses: slices.Repeat([]string{c.Nodes[0].Client}, 2)}
}

// BehindProxy starts three nodes behind the manual's nginx, which takes them in turn. The third is
// behind a slow link.
func BehindProxy(t *testing.T) *Deployment {
	c := startWithSlowLink(t)
	proxy := e2e.StartNginx(t, e2e.NginxConfig(t, c.Nodes))
	return &Deployment{cluster: c, addresses: slices.Repeat([]string{proxy}, len(c.Nodes))}
}

// startWithSlowLink starts three nodes. A proxy in front of each node delays its links. The first
// two nodes bypass it, by linking over a Unix socket.
func startWithSlowLink(t *testing.T) *e2e.Cluster {
	c := e2e.NewCluster(t, 3, "--bridge", "realm1", "--workers", "2", "--advertise", linkProxyHost)
	slow := c.Nodes[2]
	slow.Flags = append(slow.Flags, "--same-host", "tcp")

	var pairs []degrade.Pair
	for _, p := range c.Nodes {
		link := p.Flags[slices.Index(p.Flags, "--link")+1]
		pairs = append(pairs,
			degrade.Pair{Listen: onLinkProxy(p.Gossip), To: p.Gossip},
			degrade.Pair{Listen: onLinkProxy(link), To: link})
	}
	proxy, err := degrade.Listen(degrade.Options{Profile: degrade.Profile{Delay: linkDelay}, Pairs: pairs})
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() { proxy.Serve(t.Context()) })
	t.Cleanup(serving.Wait)

	for _, p := range c.Nodes {
		p.Seeds = []string{onLinkProxy(c.Nodes[0].Gossip)}
		p.Start()
	}
	c.AwaitMesh()

	e2e.Eventually(t, "the links of "+slow.Name+" are slow", func() bool {
		roundTrips := roundTripsOf(slow)
		return len(roundTrips) == 2 && slices.Min(roundTrips) >= 2*linkDelay
	})
	return c
}

func onLinkProxy(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return net.JoinHostPort(linkProxyHost, port)
}

// roundTripsOf returns the smoothed round trips to a node's peers, or none if it does not respond.
func roundTripsOf(p *e2e.Node) (roundTrips []time.Duration) {
	status, _ := p.Status()
	for _, m := range status.Members {
		roundTrips = append(roundTrips, time.Duration(m.RTTus)*time.Microsecond)
	}
	return roundTrips
}

// Play runs a subtest for each client and each pattern that the client can express.
func (d *Deployment) Play(t *testing.T, clients ...Client) {
	for _, c := range clients {
		t.Run(c.name, func(t *testing.T) { d.playWith(t, c) })
	}
}

func (d *Deployment) playWith(t *testing.T, c Client) {
	connect := c.start(t)

	// Consecutive connections reach different nodes through the proxy.
	var parties []party
	for _, address := range d.addresses {
		parties = append(parties, connect(t, address))
	}

	var pairs [][2]party
	for i, a := range parties {
		for j, b := range parties {
			if i != j {
				pairs = append(pairs, [2]party{a, b})
			}
		}
	}

	for _, p := range patterns {
		if p.needs > c.offers {
			continue
		}

		t.Run(p.name, func(t *testing.T) {
			for i, pair := range pairs {
				d.playRound(&round{t: t, a: pair[0], b: pair[1], connect: connect}, p)

				// A round with three requests would always begin at the same node. Whatever their
				// number, these shifts let the rounds begin at each one.
				d.shiftProxy(t, i/2)
			}
		})
	}
}

// shiftProxy makes a round-robin proxy skip some nodes. It has no effect without a proxy.
func (d *Deployment) shiftProxy(t *testing.T, nodes int) {
	for range nodes {
		response, err := http.Get("http://" + d.addresses[0] + "/healthz")
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
	}
}

// playRound plays a pattern, and repeats it while it fails and the nodes may not be waiting.
func (d *Deployment) playRound(r *round, p pattern) {
	for repeats := 0; ; repeats++ {
		d.rounds++
		r.number = d.rounds
		began := time.Now()
		err := p.play(r)
		if err == nil {
			return
		}

		if repeats == maxRepeats || !d.mayHaveSkippedPeer(began) {
			r.t.Fatalf("a at %s, b at %s, after %d repeats: %v", r.a.address(), r.b.address(), repeats, err)
		}
		r.t.Logf("repeating a round, because a node may not have waited for a peer: %v", err)
		task.Pause(r.t.Context(), repeatPause)
	}
}

// mayHaveSkippedPeer reports whether a node has had a reason to respond without waiting for a peer,
// since the given time.
func (d *Deployment) mayHaveSkippedPeer(since time.Time) bool {
	var timeouts float64
	hasFarPeer := false
	for _, p := range d.cluster.Nodes {
		timeouts += p.Metric("kleeblatt_near_wait_timeouts_total", "")
		for _, roundTrip := range roundTripsOf(p) {
			hasFarPeer = hasFarPeer || roundTrip >= farRoundTrip
		}
	}

	if timeouts > d.timeouts {
		d.timeouts = timeouts
		d.skippedUntil = time.Now().Add(skipTime)
	}
	return hasFarPeer || since.Before(d.skippedUntil)
}

//go:build unix

package clients

import (
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
)

// These tests run subscribers as separate programs while nodes fail, and check only what the
// programs print.

const ordersTopic = "com.shop.orders"

// orderLine matches an event in the output of the scripts and of `kleeblatt sub`.
var orderLine = regexp.MustCompile(`(?m)^order (\d+)\n|"args":\[(\d+)\]`)

// ordersOf returns the numbers of the events since the last check.
func ordersOf(s *e2e.Subscriber) (numbers []int) {
	for _, m := range orderLine.FindAllStringSubmatch(s.Out.String()[s.From:], -1) {
		n, _ := strconv.Atoi(m[1] + m[2])
		numbers = append(numbers, n)
	}
	return numbers
}

// awaitOrder waits until every subscriber has printed an event with this number or a higher one.
func awaitOrder(t *testing.T, subscribers []*e2e.Subscriber, n int) {
	t.Helper()
	for _, s := range subscribers {
		e2e.Eventually(t, s.Name+" receives order "+strconv.Itoa(n), func() bool {
			numbers := ordersOf(s)
			return len(numbers) > 0 && numbers[len(numbers)-1] >= n
		})
	}
}

// checkDelivery publishes numbered events at a node before, during and after a fault. Every
// subscriber has to receive all of them once and in order.
func checkDelivery(t *testing.T, subscribers []*e2e.Subscriber, at *e2e.Node, fault func()) {
	t.Helper()
	publisher := e2e.Connect(t, client.Config{}, at.WS())
	defer publisher.Close()
	for _, s := range subscribers {
		e2e.Eventually(t, s.Name+" has subscribed", func() bool {
			return strings.Contains(s.Out.String(), "subscribed")
		})
	}
	orders := e2e.StartPublisher(t, publisher, ordersTopic, 5*time.Millisecond)
	awaitOrder(t, subscribers, 20)
	fault()
	awaitOrder(t, subscribers, int(orders.Last.Load())+20)
	last, err := orders.Stop()
	if err != nil {
		t.Fatal(err)
	}
	awaitOrder(t, subscribers, last)

	for _, s := range subscribers {
		previous := 0
		missing := 0
		for _, n := range ordersOf(s) {
			if n <= previous {
				t.Fatalf("%s received order %d after order %d", s.Name, n, previous)
			}
			missing += n - previous - 1
			previous = n
		}
		text := s.Out.String()
		gap := strings.Contains(text[s.From:], "may be missing")
		if missing > 0 || gap {
			t.Errorf("%s missed %d of %d events, gap reported: %v", s.Name, missing, last, gap)
		}
		s.From = len(text)
	}
}

// thirdPartySubscribers starts the programs of the manual, with only their two addresses changed.
func thirdPartySubscribers(t *testing.T, first, second string) []*e2e.Subscriber {
	dir, node := javaScript(t)
	python := os.Getenv("KLEEBLATT_PYTHON")
	if python == "" {
		t.Skip("set KLEEBLATT_PYTHON")
	}
	addresses := strings.NewReplacer("127.0.0.1:8080", first, "127.0.0.1:8081", second)
	var subscribers []*e2e.Subscriber
	for _, e := range []struct{ program, file, code string }{
		{node, "orders.mjs", e2e.ReadFile(t, e2e.Path("docs/examples/autobahn/orders.mjs"))},
		{python, "orders.py", e2e.GuideBlocks(t, "clients/third-party-clients.md", "", "python")[0]},
	} {
		testutil.WriteFile(t, filepath.Join(dir, e.file), addresses.Replace(e.code))
		subscribers = append(subscribers, e2e.StartSubscriber(t, e.file, dir, e.program, e.file))
	}
	return subscribers
}

func TestClientsThirdPartyResume(t *testing.T) {
	t.Parallel()
	c := e2e.StartCluster(t, 3)
	checkDelivery(t, thirdPartySubscribers(t, c.Nodes[0].Client, c.Nodes[1].Client), c.Nodes[2], c.Nodes[0].Kill)
}

func TestClientsThirdPartySkipDeadNodes(t *testing.T) {
	t.Parallel()
	n := e2e.StartCluster(t, 1).Nodes[0]
	subscribers := thirdPartySubscribers(t, deadAddress(t), n.Client)
	subscribers = append(subscribers, thirdPartySubscribers(t, ports.Address(t), n.Client)...) // it refuses connections
	checkDelivery(t, subscribers, n, func() {})
}

// deadAddress returns a loopback address whose backlog is full, so it ignores connection attempts
// as a dead machine does.
func deadAddress(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	raw, err := l.(*net.TCPListener).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	raw.Control(func(fd uintptr) { err = syscall.Listen(int(fd), 0) })
	if err != nil {
		t.Fatal(err)
	}
	waiting, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { waiting.Close() })
	return l.Addr().String()
}

// shippedSubscribers starts kleeblatt.js and `kleeblatt sub --keep` of the last release or of
// this version. They connect to the nodes in the given order.
func shippedSubscribers(t *testing.T, old bool, nodes ...*e2e.Node) []*e2e.Subscriber {
	t.Helper()
	dir, node := javaScript(t)
	program := e2e.Build
	module := "./kleeblatt/kleeblatt.js"
	name := "current"
	if old {
		e2e.NeedCommit(t, e2e.LastRelease.Commit)
		program = e2e.LastRelease.Program
		module = "./released.mjs"
		name = e2e.LastRelease.Version
	}
	binary := e2e.Built(t, program)
	if old {
		source, err := e2e.Execute("", "git", "show", e2e.LastRelease.Commit+":transport/js/kleeblatt.js")
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, module), []byte(source), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	script := []string{node, "kleeblatt_sub.mjs", module, ordersTopic}
	sub := []string{binary, "sub", "--keep", ordersTopic}
	for _, p := range nodes {
		script = append(script, p.WS())
		sub = append(sub, "--url", p.WS())
	}
	name += ", starting at " + nodes[0].Name
	return []*e2e.Subscriber{
		e2e.StartSubscriber(t, "kleeblatt.js "+name, dir, script...), e2e.StartSubscriber(t, "sub "+name, dir, sub...),
	}
}

// TestClientsInRollingUpgrade upgrades a cluster of the last release node by node. Old and current
// clients move between old and current nodes, and none may miss an event.
func TestClientsInRollingUpgrade(t *testing.T) {
	t.Parallel()
	javaScript(t)
	// A short drain_timeout shortens the time over which the clients of a node spread their moves.
	c := e2e.NewCluster(t, 3, "--drain-timeout", "4s")
	for _, p := range c.Nodes {
		p.Program = e2e.LastRelease.Program
		p.Start()
	}
	c.AwaitMesh()
	n1 := c.Nodes[0]
	n2 := c.Nodes[1]
	n3 := c.Nodes[2]
	var subscribers []*e2e.Subscriber
	for _, old := range []bool{true, false} {
		// The first ones move to an old node, and the others to a current node while the cluster
		// is still mixed.
		subscribers = append(subscribers, shippedSubscribers(t, old, n1, n2, n3)...)
		subscribers = append(subscribers, shippedSubscribers(t, old, n2, n1, n3)...)
	}
	for i, p := range c.Nodes {
		t.Log("upgrading", p.Name)
		checkDelivery(t, subscribers, c.Nodes[(i+1)%3], func() {
			p.Stop()
			p.Program = e2e.Build
			p.Start()
			c.AwaitMesh()
		})
	}
}

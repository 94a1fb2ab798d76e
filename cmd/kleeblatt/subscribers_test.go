//go:build unix

package main

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
)

// These tests run subscribers as separate programs while nodes fail, and check only what the programs print.

const ordersTopic = "com.shop.orders"

// orderLine matches an event in the output of the scripts and of `kleeblatt sub`.
var orderLine = regexp.MustCompile(`(?m)^order (\d+)\n|"args":\[(\d+)\]`)

// subscriber is a program that prints "subscribed", then the events of ordersTopic, and "may be missing" for a gap.
type subscriber struct {
	name string
	out  *testutil.Log
	from int // the output before this offset belongs to earlier checks
}

// startSubscriber runs a program until the test ends.
func startSubscriber(t *testing.T, name, dir string, words ...string) *subscriber {
	t.Helper()
	s := &subscriber{name: name, out: new(testutil.Log)}
	cmd := exec.CommandContext(t.Context(), words[0], words[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, s.out, s.out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Wait()
		if t.Failed() {
			t.Logf("%s printed, besides events:\n%s", name, regexp.MustCompile(`(?m)^(order \d+|\{.*)\n`).ReplaceAllString(s.out.String(), ""))
		}
	})
	return s
}

// orders returns the numbers of the events since the last check.
func (s *subscriber) orders() (numbers []int) {
	for _, m := range orderLine.FindAllStringSubmatch(s.out.String()[s.from:], -1) {
		n, _ := strconv.Atoi(m[1] + m[2])
		numbers = append(numbers, n)
	}
	return numbers
}

// awaitOrder waits until every subscriber has printed an event with this number or a higher one.
func awaitOrder(t *testing.T, subscribers []*subscriber, n int) {
	t.Helper()
	for _, s := range subscribers {
		eventually(t, s.name+" receives order "+strconv.Itoa(n), func() bool {
			numbers := s.orders()
			return len(numbers) > 0 && numbers[len(numbers)-1] >= n
		})
	}
}

// checkDelivery publishes numbered events at a node before, during and after a fault. Every subscriber has to receive all of
// them once and in order. With gapsAllowed it may miss some if it reports a gap.
func checkDelivery(t *testing.T, subscribers []*subscriber, at *proc, gapsAllowed bool, fault func()) {
	t.Helper()
	publisher := connect(t, client.Config{}, at.ws())
	defer publisher.Close()
	for _, s := range subscribers {
		eventually(t, s.name+" has subscribed", func() bool { return strings.Contains(s.out.String(), "subscribed") })
	}
	orders := talk(t, publisher, ordersTopic, 5*time.Millisecond)
	awaitOrder(t, subscribers, 20)
	fault()
	awaitOrder(t, subscribers, int(orders.last.Load())+20)
	last, err := orders.stop()
	if err != nil {
		t.Fatal(err)
	}
	awaitOrder(t, subscribers, last)

	for _, s := range subscribers {
		previous, missing := 0, 0
		for _, n := range s.orders() {
			if n <= previous {
				t.Fatalf("%s received order %d after order %d", s.name, n, previous)
			}
			missing += n - previous - 1
			previous = n
		}
		text := s.out.String()
		gap := strings.Contains(text[s.from:], "may be missing")
		if missing > 0 && !gap || gap && !gapsAllowed {
			t.Errorf("%s missed %d of %d events, gap reported: %v", s.name, missing, last, gap)
		} else if gap {
			t.Logf("%s reported a gap, and missed %d of %d events", s.name, missing, last)
		}
		s.from = len(text)
	}
}

// thirdPartySubscribers starts the programs of the manual, with only their two addresses changed.
func thirdPartySubscribers(t *testing.T, first, second string) []*subscriber {
	dir, node := javaScript(t)
	python := os.Getenv("KLEEBLATT_PYTHON")
	if python == "" {
		t.Skip("set KLEEBLATT_PYTHON")
	}
	page, err := os.ReadFile("../../docs/clients/third-party-clients.md")
	if err != nil {
		t.Fatal(err)
	}
	addresses := strings.NewReplacer("127.0.0.1:8080", first, "127.0.0.1:8081", second)
	var subscribers []*subscriber
	for _, e := range []struct{ language, program, file string }{{"js", node, "orders.mjs"}, {"python", python, "orders.py"}} {
		_, rest, _ := strings.Cut(string(page), "```"+e.language+"\n")
		code, _, ok := strings.Cut(rest, "```")
		if !ok {
			t.Fatalf("the page has no example in %s", e.language)
		}
		testutil.WriteFile(t, filepath.Join(dir, e.file), addresses.Replace(code))
		subscribers = append(subscribers, startSubscriber(t, e.file, dir, e.program, e.file))
	}
	return subscribers
}

func TestClientsThirdPartyResume(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	checkDelivery(t, thirdPartySubscribers(t, c.nodes[0].client, c.nodes[1].client), c.nodes[2], false, c.nodes[0].kill)
}

func TestClientsThirdPartySkipDeadNodes(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1).nodes[0]
	subscribers := thirdPartySubscribers(t, deadAddress(t), n.client)
	subscribers = append(subscribers, thirdPartySubscribers(t, ports.Address(t), n.client)...) // it refuses connections
	checkDelivery(t, subscribers, n, false, func() {})
}

// deadAddress returns a loopback address whose backlog is full, so it ignores connection attempts as a dead machine does.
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

// shippedSubscribers starts kleeblatt.js and `kleeblatt sub --keep` of release 0.2 or of this version. They connect to the
// nodes in the given order.
func shippedSubscribers(t *testing.T, old bool, nodes ...*proc) []*subscriber {
	t.Helper()
	dir, node := javaScript(t)
	program, module, name := build, "./kleeblatt/kleeblatt.js", "current"
	if old {
		program, module, name = secondReleaseBinary, "./released.mjs", "0.2"
	}
	binary, err := program()
	if err != nil {
		t.Fatal(err)
	}
	if old {
		source, err := execute("", "git", "show", secondRelease+":transport/js/kleeblatt.js")
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, module), []byte(source), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	script, sub := []string{node, "kleeblatt_sub.mjs", module, ordersTopic}, []string{binary, "sub", "--keep", ordersTopic}
	for _, p := range nodes {
		script, sub = append(script, p.ws()), append(sub, "--url", p.ws())
	}
	name += ", starting at " + nodes[0].name
	return []*subscriber{startSubscriber(t, "kleeblatt.js "+name, dir, script...), startSubscriber(t, "sub "+name, dir, sub...)}
}

// TestClientsOfVersion02Resume checks that the clients of release 0.2 miss nothing when their current node is killed.
func TestClientsOfVersion02Resume(t *testing.T) {
	t.Parallel()
	javaScript(t)
	c := startCluster(t, 3)
	checkDelivery(t, shippedSubscribers(t, true, c.nodes...), c.nodes[2], false, c.nodes[0].kill)
}

// TestClientsInRollingUpgrade upgrades a cluster of release 0.2 node by node. Old and current clients move between old and
// current nodes, and none may miss an event without reporting a gap.
func TestClientsInRollingUpgrade(t *testing.T) {
	t.Parallel()
	javaScript(t)
	// A short drain_timeout shortens the time over which the clients of a node spread their moves.
	c := newCluster(t, 3, "--drain-timeout", "4s")
	for _, p := range c.nodes {
		p.program = secondReleaseBinary
		p.start()
	}
	c.awaitMesh()
	n1, n2, n3 := c.nodes[0], c.nodes[1], c.nodes[2]
	var subscribers []*subscriber
	for _, old := range []bool{true, false} {
		// The first ones move with every upgrade. The others reach a current node while the cluster is still mixed.
		subscribers = append(subscribers, shippedSubscribers(t, old, n1, n2, n3)...)
		subscribers = append(subscribers, shippedSubscribers(t, old, n2, n1, n3)...)
	}
	for i, p := range c.nodes {
		t.Log("upgrading", p.name)
		checkDelivery(t, subscribers, c.nodes[(i+1)%3], true, func() {
			p.stop()
			p.program = build
			p.start()
			c.awaitMesh()
		})
	}
}

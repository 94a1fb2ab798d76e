package netns

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"kleeblatt/internal/testing/child"
)

// Dir is the directory in which ip(8) keeps named network namespaces.
const Dir = "/run/netns"

// subnet exists only inside the namespaces, so it cannot conflict with the host's networks.
const subnet = "10.231.7."

// Host returns a node's address.
func Host(node int) string { return fmt.Sprint(subnet, node+1) }

// Far returns a node's second address. It assumes fewer than 100 nodes.
func Far(node int) string { return fmt.Sprint(subnet, node+101) }

// Port returns the name of the bridge's device that leads to a node.
func Port(node int) string { return fmt.Sprint("port", node+1) }

// Network is the prefix of the names of a network's namespaces. Its functions work on the bridge in
// the caller's namespace.
type Network string

// Name returns the name of a node's namespace.
func (n Network) Name(node int) string { return fmt.Sprint(n, "n", node+1) }

// Build creates the bridge and the nodes' namespaces. plug must create a node's Port, and its other
// end, eth0, in the node's namespace.
func (n Network) Build(nodes int, plug func(node int) error) error {
	err := IP("link set lo up",
		"link add bridge type bridge", "address add "+subnet+"254/24 dev bridge", "link set bridge up")
	for node := 0; node < nodes && err == nil; node++ {
		if err := IP("netns add " + n.Name(node)); err != nil {
			return err
		}
		if err := plug(node); err != nil {
			return err
		}
		in := "-n " + n.Name(node)
		err = IP("link set "+Port(node)+" master bridge up", in+" address add "+Host(node)+"/24 dev eth0",
			in+" address add "+Far(node)+"/24 dev eth0", in+" link set eth0 up", in+" link set lo up")
	}
	return err
}

// PlugVeth connects a node by a veth pair.
func (n Network) PlugVeth(node int) error {
	return IP("link add " + Port(node) + " type veth peer name eth0 netns " + n.Name(node))
}

// Bypass connects the caller's namespace directly to a node, so that only the traffic between nodes
// passes its Port.
func (n Network) Bypass(node int) error {
	device := fmt.Sprint("bypass", node+1)
	in := "-n " + n.Name(node)
	return IP("link add "+device+" type veth peer name eth1 netns "+n.Name(node), "link set "+device+" up",
		in+" link set eth1 up",
		"route add "+Host(node)+" dev "+device+" src "+subnet+"254", in+" route add "+subnet+"254 dev eth1")
}

// IP runs ip(8) once for each line of arguments, and stops at the first error.
func IP(lines ...string) error {
	for _, line := range lines {
		if err := child.Tool("ip", strings.Fields(line)...); err != nil {
			return err
		}
	}
	return nil
}

// Rule drops the packets from one node to another. The bridge's own packets are not forwarded, so
// no rule affects them.
type Rule struct {
	From, To int
	Protocol string // "udp" or "tcp"; any other value selects all packets
}

const labTable = "table bridge lab {\nchain between { type filter hook forward priority 0; policy accept; }\n}\n"

// Drop atomically adds rules.
func Drop(rules ...Rule) error {
	var script strings.Builder
	script.WriteString(labTable)
	for _, r := range rules {
		protocol := map[string]string{"udp": "ip protocol udp", "tcp": "ip protocol tcp"}[r.Protocol]
		fmt.Fprintf(&script, "add rule bridge lab between %s ip saddr { %s, %s } ip daddr { %s, %s } drop\n",
			protocol, Host(r.From), Far(r.From), Host(r.To), Far(r.To))
	}
	return nft(script.String())
}

// DropMatching atomically adds a rule for each of the nftables matches, such as "tcp dport 80".
func DropMatching(matches ...string) error {
	script := labTable
	for _, match := range matches {
		script += "add rule bridge lab between " + match + " drop\n"
	}
	return nft(script)
}

// Reject makes the caller's namespace respond to all packets from other nodes with the ICMP error
// "port unreachable", and drop its own TCP and UDP packets to them.
func Reject() error {
	return nft(`table inet firewall {
chain in { type filter hook input priority 0; iifname eth0 reject; }
chain out { type filter hook output priority 0; oifname eth0 meta l4proto { tcp, udp } drop; }
}
`)
}

// Restore removes all rules.
func Restore() error { return nft("table bridge lab\nflush table bridge lab\n") }

func nft(script string) error {
	cmd := exec.Command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script)
	return child.Run(cmd)
}

// Within calls f in a named namespace. The sockets and processes that f creates belong to that
// namespace.
func Within(namespace string, f func() error) error {
	file, err := os.Open(filepath.Join(Dir, namespace))
	if err != nil {
		return err
	}
	defer file.Close()
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread changes namespace, so it must exit with the goroutine
		if err := unix.Setns(int(file.Fd()), unix.CLONE_NEWNET); err != nil {
			done <- fmt.Errorf("setns: %w", err)
			return
		}
		done <- f()
	}()
	return <-done
}

package netlab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"kleeblatt/chaos/internal/child"
)

// subnet exists only inside the test's namespaces, so it cannot conflict with
// the host's networks.
const subnet = "10.231.7."

const (
	bridgeHost = subnet + "254" // the address of the test process and its clients
	rules      = "table bridge lab {\n" +
		"set all_cut { type ipv4_addr . ipv4_addr; }\n" +
		"set udp_cut { type ipv4_addr . ipv4_addr; }\n" +
		"set tcp_cut { type ipv4_addr . ipv4_addr; }\n" +
		"chain between { type filter hook forward priority 0; policy accept;\n" +
		"ip saddr . ip daddr @all_cut drop\n" +
		"ip protocol udp ip saddr . ip daddr @udp_cut drop\n" +
		"ip protocol tcp ip saddr . ip daddr @tcp_cut drop\n" +
		"}\n}\n"
)

func host(node int) string { return fmt.Sprint(subnet, node+1) }

// far returns a node's second address. It assumes fewer than 100 nodes.
func far(node int) string { return fmt.Sprint(subnet, node+101) }

// buildNetwork creates the bridge in the current namespace, and one namespace
// per node. Client packets enter and leave through the bridge device and are
// not forwarded, so partitions do not affect them. plug must create the device
// port here, and its other end, eth0, in the node's namespace.
func buildNetwork(nodes int, plug func(node int, port string) error) error {
	err := ip([][]string{
		{"link", "set", "lo", "up"},
		{"link", "add", "bridge", "type", "bridge"},
		{"address", "add", bridgeHost + "/24", "dev", "bridge"},
		{"link", "set", "bridge", "up"},
	}...)
	if err != nil {
		return err
	}
	for i := range nodes {
		name, port := nodeName(i), fmt.Sprint("port", i+1)
		if err := ip([]string{"netns", "add", name}); err != nil {
			return err
		}
		if err := plug(i, port); err != nil {
			return err
		}
		err := ip(
			[]string{"link", "set", port, "master", "bridge", "up"},
			[]string{"-n", name, "address", "add", host(i) + "/24", "dev", "eth0"},
			[]string{"-n", name, "address", "add", far(i) + "/24", "dev", "eth0"},
			[]string{"-n", name, "link", "set", "eth0", "up"},
			[]string{"-n", name, "link", "set", "lo", "up"})
		if err != nil {
			return err
		}
	}
	return nft(rules)
}

// plugVeth connects a node by a veth pair.
func plugVeth(node int, port string) error {
	return ip([]string{"link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", nodeName(node)})
}

// ip runs ip(8) once for each list of arguments, and stops at the first error.
func ip(commands ...[]string) error {
	for _, args := range commands {
		if err := child.Tool("ip", args...); err != nil {
			return err
		}
	}
	return nil
}

// nft applies an nftables script atomically.
func nft(script string) error {
	cmd := exec.Command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script)
	return child.Run(cmd)
}

// cut installs all of the given cuts atomically.
func cut(cuts []Cut) error {
	var b strings.Builder
	for _, c := range cuts {
		for _, from := range []string{host(c.From), far(c.From)} {
			for _, to := range []string{host(c.To), far(c.To)} {
				fmt.Fprintf(&b, "add element bridge lab %s_cut { %s . %s }\n", c.What, from, to)
			}
		}
	}
	return nft(b.String())
}

// clearCuts removes all cuts.
func clearCuts() error {
	return nft("flush set bridge lab all_cut\nflush set bridge lab udp_cut\nflush set bridge lab tcp_cut\n")
}

// startWithin starts cmd in the node's network namespace, with this process's
// environment plus cmd.Env. It removes insideVariable, because the child did
// not create the namespaces.
func startWithin(node int, cmd *exec.Cmd) error {
	cmd.Env = slices.DeleteFunc(append(os.Environ(), cmd.Env...), func(v string) bool { return v == insideVariable+"=1" })
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread changes namespace, so it must exit with the goroutine
		f, err := os.Open(filepath.Join(namespaces, nodeName(node)))
		if err != nil {
			done <- err
			return
		}
		defer f.Close()
		if err := unix.Setns(int(f.Fd()), unix.CLONE_NEWNET); err != nil {
			done <- fmt.Errorf("setns: %w", err)
			return
		}
		done <- cmd.Start()
	}()
	return <-done
}

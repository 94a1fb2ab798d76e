package ports

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// Two concurrent processes get distinct ports, which stay reserved while unused.
func TestProcessesGetDistinctPorts(t *testing.T) {
	const count = 150 // more than one block has
	taken := map[string]bool{}
	take := func(address string) {
		if taken[address] {
			t.Errorf("%s is given out twice", address)
		}
		taken[address] = true
	}
	if os.Getenv("KLEEBLATT_TAKES_PORTS") == "1" {
		for range count {
			fmt.Println(Address(t))
		}
		io.Copy(io.Discard, os.Stdin) // until the other process has its own
		return
	}
	other := exec.Command(os.Args[0], "-test.run", "^TestProcessesGetDistinctPorts$")
	other.Env = append(os.Environ(), "KLEEBLATT_TAKES_PORTS=1")
	end, err := other.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := other.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(stdout)
	for range count {
		if !lines.Scan() || !strings.HasPrefix(lines.Text(), "127.0.0.1:") {
			t.Fatalf("the other process printed %q: %v", lines.Text(), lines.Err())
		}
		take(lines.Text())
	}
	for range count {
		address := Address(t)
		take(address)
		ln, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
	}
	end.Close()
	io.Copy(io.Discard, stdout)
	if err := other.Wait(); err != nil {
		t.Error(err)
	}
}

// A test's ports are released when it ends, so repeated runs do not exhaust them.
func TestPortsAreReleased(t *testing.T) {
	const runs, portsPerBlock = 300, 100
	blocks := map[int]bool{}
	for range runs {
		t.Run("", func(t *testing.T) { blocks[New(t)/portsPerBlock] = true })
	}
	if len(blocks) > 2 { // the other test has reserved two
		t.Errorf("%d tests in sequence have used %d blocks of ports", runs, len(blocks))
	}
}

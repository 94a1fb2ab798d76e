package transport

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

const (
	spinningServerVariable = "KLEEBLATT_TEST_SPINNING_SERVER"
	// idleUntilMonitorSleeps is how long the client pauses. The guard's timer runs for up to 100 ms,
	// and the runtime's monitor thread checks every 10 ms whether the process is idle. A pause that is
	// too short cannot fail the test.
	idleUntilMonitorSleeps = 130 * time.Millisecond
)

// On one CPU, a handler that computes must not keep other goroutines from running. The server needs
// a process of its own, because any system call of the client would enable preemption.
func TestComputingHandlerIsPreempted(t *testing.T) {
	if os.Getenv(spinningServerVariable) != "" {
		serveSpinningHandler(t)
		return
	}

	t.Parallel()
	url := startSpinningServer(t)
	client := &http.Client{Transport: &http.Transport{}, Timeout: patience}
	defer client.CloseIdleConnections()
	send := func(path string) {
		response, err := client.Post(url+path, "", nil)
		if err != nil {
			t.Fatalf("request %s: %v", path, err)
		}
		response.Body.Close()
	}

	// The guard works differently for rare and for frequent requests.
	for quickRequests := range 12 {
		<-time.After(idleUntilMonitorSleeps)
		for range quickRequests {
			send("/quick")
		}
		send("/spin")
	}
}

// startSpinningServer runs serveSpinningHandler in a process with one CPU, and returns its URL.
func startSpinningServer(t *testing.T) string {
	server := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	server.Env = append(os.Environ(), spinningServerVariable+"=1", "GOMAXPROCS=1")
	server.StdinPipe() // the server exits when this process does
	output, err := server.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}

	if err := server.Start(); err != nil {
		t.Fatalf("start the server: %v", err)
	}
	t.Cleanup(func() {
		server.Process.Kill()
		server.Wait()
	})

	address, err := bufio.NewReader(output).ReadString('\n')
	if err != nil {
		t.Fatalf("read the server's address: %v", err)
	}
	return "http://" + strings.TrimSpace(address)
}

// serveSpinningHandler serves /spin, which computes until another goroutine has run.
func serveSpinningHandler(t *testing.T) {
	handler := func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/spin" {
			return
		}

		var otherHasRun atomic.Bool
		go otherHasRun.Store(true)
		for !otherHasRun.Load() {
			continue
		}
	}

	// The deadlines of net/http would wake the runtime's monitor thread within the client's
	// patience.
	s := serve(t, Config{Limits: Limits{HandshakeTimeout: 10 * patience}, HTTP: http.HandlerFunc(handler)}, nil)
	fmt.Println(s.Addrs()[0])
	io.Copy(io.Discard, os.Stdin)
}

//go:build !slim

package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"time"

	"kleeblatt/internal/node/config"
)

const readyPollInterval = 20 * time.Millisecond

// localNode is a node that demo or testcluster runs as a child process.
type localNode struct {
	name, url, adminAddr, gossipAddr string
	args                             []string // further options of serve, including --listen
	env                              []string // additions to the environment
	log                              io.Writer

	// The fields below describe the most recently started process.
	cmd       *exec.Cmd
	control   io.Writer // the pipe that followSupervisor reads
	startedAt time.Time
	exited    chan struct{} // closed when the process has ended
}

// useConfigFile returns the options of serve that select a file. It also unsets the variable that
// would override them.
func useConfigFile(path string) []string {
	os.Unsetenv(config.YAMLVariable)
	return []string{"--config", path}
}

// peekConfig returns the configuration that the options of serve result in. It returns an empty one
// if they are invalid, because the nodes then report the errors.
func peekConfig(args []string) config.Config {
	// The nodes get loopback addresses, so the public ones of the file need no protection.
	loopback := []string{"--insecure", "--gossip", "127.0.0.1:0", "--link", "127.0.0.1:0"}
	cfg, err := config.Parse(slices.Concat(args, loopback))
	if err != nil {
		return config.Config{}
	}
	return cfg
}

// start starts the node's process with the given nodes as its seeds.
func (n *localNode) start(seeds []*localNode) error {
	binary, err := os.Executable()
	if err != nil {
		return err
	}

	cmd := exec.Command(binary, "serve", "--log-format", "text")
	cmd.Args = append(cmd.Args, n.args...)
	cmd.Args = append(cmd.Args, "--name", n.name, "--gossip", n.gossipAddr, "--admin", n.adminAddr)
	for _, seed := range seeds {
		cmd.Args = append(cmd.Args, "--join", seed.gossipAddr)
	}
	cmd.Env = slices.Concat(os.Environ(), n.env, []string{supervisedVariable + "=1"})
	cmd.Stdout = n.log
	cmd.Stderr = n.log
	setOwnProcessGroup(cmd) // Ctrl-C then reaches only the parent, which decides how to stop the nodes

	control, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}

	exited := make(chan struct{})
	go func() {
		cmd.Wait()
		close(exited)
	}()

	n.cmd = cmd
	n.control = control
	n.startedAt = time.Now()
	n.exited = exited
	return nil
}

func (n *localNode) isRunning() bool {
	select {
	case <-n.exited:
		return false
	default:
		return n.cmd != nil
	}
}

// exitError returns an error that describes how the node's process exited. The node's log has the
// details.
func (n *localNode) exitError() error {
	return fmt.Errorf("%s exited: %v", n.name, n.cmd.ProcessState)
}

func (n *localNode) isReady(ctx context.Context) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.adminAddr+"/readyz", nil)
	if err != nil {
		return false
	}
	request.Close = true

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return false
	}
	response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// awaitReady waits until each node reports that it is ready, which means that it has joined the
// others. It fails if a node exits first, and returns the cause of ctx if that ends first.
func awaitReady(ctx context.Context, nodes []*localNode) error {
	ticker := time.NewTicker(readyPollInterval)
	defer ticker.Stop()

	for _, n := range nodes {
		for !n.isReady(ctx) {
			for _, other := range nodes {
				if !other.isRunning() {
					return other.exitError()
				}
			}

			select {
			case <-ticker.C:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	}
	return nil
}

// drainNodes shuts the running nodes down gracefully, all at once, and waits for their exit. When
// ctx ends, it kills the remaining ones.
func drainNodes(ctx context.Context, nodes []*localNode) {
	running := slices.DeleteFunc(slices.Clone(nodes), func(n *localNode) bool { return !n.isRunning() })
	for _, n := range running {
		io.WriteString(n.control, "\n") // it fails only if the node has just exited
	}

	for _, n := range running {
		select {
		case <-n.exited:
		case <-ctx.Done():
		}
	}
	killNodes(running)
}

// killNodes kills the running nodes, all at once, and waits for their exit.
func killNodes(nodes []*localNode) {
	for _, n := range nodes {
		if n.isRunning() {
			n.cmd.Process.Kill()
		}
	}

	for _, n := range nodes {
		if n.cmd != nil {
			<-n.exited
		}
	}
}

//go:build !slim

package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	demoNodeCount = 3
	// demoReadyTimeout is how long the nodes may take to form a cluster.
	demoReadyTimeout = 20 * time.Second
	// demoStopTimeout is how long a node may take to shut down before it is killed.
	demoStopTimeout = 10 * time.Second
	// demoRestartDelay is how long a node stays down after it exits. It is long enough to watch its
	// clients fail over.
	demoRestartDelay = 5 * time.Second
	// demoStartupPeriod is how long after its start a node's failure counts as a startup error,
	// which a restart would only repeat.
	demoStartupPeriod = 10 * time.Second
)

var demoCommand = &command{
	name:         "demo",
	argsSynopsis: "[--port 8080] [--gossip-port 7946] [--admin-port 9090] [--config FILE] [--exec COMMAND]",
	summary:      "run a three-node cluster on this machine until Ctrl-C",
	help: `
The nodes listen on 127.0.0.1. Their client ports start at --port and their admin ports at --admin-port. Each
node also uses a pair of cluster ports; the pairs start at --gossip-port and are ten apart. Each log line is
prefixed with the node's name. A node that you kill restarts after 5 s. Unless the configuration has an admin
token, the demo creates one for this run, and prints a link to the status page that contains it.

To develop an application against the cluster, pass its node configuration with --config and start it with
--exec. The demo overrides the name and the addresses in that file, and gives each node a subdirectory of its data
directory. It runs the command when the nodes are ready, stops it before the nodes, and ends when the command does.
`,
}

func init() { demoCommand.run = runDemo }

func runDemo(ctx context.Context, args []string, io stdio) error {
	fs := demoCommand.newFlagSet(io)
	port := fs.Int("port", 8080, "first client port")
	gossipPort := fs.Int("gossip-port", 7946, "first gossip port")
	adminPort := fs.Int("admin-port", 9090, "first admin port")
	file := fs.String("config", "", "configuration `FILE` for all three nodes")
	app := fs.String("exec", "", "shell `COMMAND` to run while the cluster is up")
	commandLine := append([]string{os.Args[0], demoCommand.name}, args...)

	args, err := parseFlags(fs, args)
	if err != nil {
		return err
	}
	if len(args) > 0 {
		return usageErrorf("unexpected argument %s: demo takes only flags", args[0])
	}

	err = checkDemoPorts(commandLine, *app != "",
		portGroup{flag: "--gossip-port", first: *gossipPort, isCluster: true},
		portGroup{flag: "--admin-port", first: *adminPort},
		portGroup{flag: "--port", first: *port})
	if err != nil {
		return err
	}

	var options []string
	if *file != "" {
		options = useConfigFile(*file)
	}
	cfg := peekConfig(slices.Concat(options, []string{"--admin", "off"}))

	// The demo suggests killing n1, so the link leads to n2, whose page then shows the failure.
	statusPage := fmt.Sprintf("http://127.0.0.1:%d/", *adminPort+1)
	if cfg.AdminTokenFile != "" {
		statusPage += " with the token in " + cfg.AdminTokenFile
	} else if cfg.HasAdminTokens() {
		statusPage += " with the token in the setting admin_token"
	} else if token, file, err := createAdminToken(); err != nil {
		statusPage += fmt.Sprintf(" needs admin_token or admin_token_file, because the demo cannot store a token: %v",
			err)
	} else {
		defer os.Remove(file)
		options = append(options, "--admin-token-file", file)
		statusPage += "#overview?token=" + token
	}

	nodes := make([]*localNode, demoNodeCount)
	for i := range nodes {
		n := &localNode{
			name:       fmt.Sprintf("n%d", i+1),
			url:        fmt.Sprintf("ws://127.0.0.1:%d/ws", *port+i),
			adminAddr:  fmt.Sprintf("127.0.0.1:%d", *adminPort+i),
			gossipAddr: fmt.Sprintf("127.0.0.1:%d", *gossipPort+demoPortStep*i),
		}
		n.args = append(slices.Clone(options), "--listen", n.url)
		if cfg.Data != "" {
			n.args = append(n.args, "--data", filepath.Join(cfg.Data, n.name))
		}
		nodes[i] = n
	}

	return runDemoNodes(ctx, nodes, *file != "", statusPage, *app, io)
}

// createAdminToken writes a new token to a temporary file that only this user can read.
func createAdminToken() (token, path string, err error) {
	file, err := os.CreateTemp("", "kleeblatt-demo-*.token")
	if err != nil {
		return "", "", err
	}

	token = rand.Text()
	_, err = file.WriteString(token)
	err = errors.Join(err, file.Close())
	if err != nil {
		os.Remove(file.Name())
	}
	return token, file.Name(), err
}

// runDemoNodes starts the nodes and then the shell command app, if there is one. It returns when
// ctx ends, when a node cannot start, or when app exits.
func runDemoNodes(ctx context.Context, nodes []*localNode, hasConfig bool, statusPage, app string, io stdio) error {
	ended := make(chan *localNode, len(nodes))
	start := func(n *localNode) error {
		if err := n.start(nodes); err != nil {
			return err
		}
		go func() {
			<-n.exited
			ended <- n
		}()
		return nil
	}

	lines := &lineMerger{output: io.stderr}
	nodeLogs := &muteSwitch{}
	defer stopDemoNodes(nodes, nodeLogs, lines.withPrefix(""))

	for _, n := range nodes {
		n.log = nodeLogs.wrap(lines.withPrefix(n.name + " | "))
		if err := start(n); err != nil {
			return err
		}
	}

	starting, cancel := context.WithTimeoutCause(ctx, demoReadyTimeout,
		errors.New("timed out waiting for the nodes to form a cluster"))
	defer cancel()
	err := awaitReady(starting, nodes)
	if ctx.Err() != nil {
		return cancelCause(ctx)
	}
	if err != nil {
		return err
	}

	io.printErr("\nthree-node cluster is running; press Ctrl-C to stop it:")
	for _, n := range nodes {
		io.printErr("  %s  %s  http://%s/  pid %d", n.name, n.url, n.adminAddr, n.cmd.Process.Pid)
	}
	io.printErr("see topics and sessions on the status page:\n  %s", statusPage)

	// Suggest example commands only without --config. A custom configuration may require a login or
	// use other realms, and the examples would then fail.
	if !hasConfig {
		io.printErr("try this in two other terminals:\n"+
			"  %s sub --url %s --url %s com.example.greeting\n"+
			"  %s pub --url %s com.example.greeting hello",
			os.Args[0], nodes[0].url, nodes[1].url, os.Args[0], nodes[demoNodeCount-1].url)
	}
	io.printErr("kill n1, and its clients fail over to another node:\n  kill -9 %d\n", nodes[0].cmd.Process.Pid)

	var exited <-chan error
	if app != "" {
		var stop func()
		exited, stop, err = startApp(app, lines.withPrefix("app | "))
		if err != nil {
			return err
		}
		defer stop()
		defer nodeLogs.isMuted.Store(true) // the nodes would report the end of the command's sessions
	}

	due := make(chan *localNode, len(nodes))
	for {
		select {
		case <-ctx.Done():
			return cancelCause(ctx)
		case err := <-exited:
			return err
		case n := <-ended:
			// Only a positive exit status indicates a startup error. A node that was stopped by a
			// signal has no exit status, or status 0, and is restarted.
			if n.cmd.ProcessState.ExitCode() > 0 && time.Since(n.startedAt) < demoStartupPeriod {
				return n.exitError()
			}

			fmt.Fprintf(lines.withPrefix(""), "%v; restarting it in %v\n", n.exitError(), demoRestartDelay)
			time.AfterFunc(demoRestartDelay, func() { due <- n })
		case n := <-due:
			if err := start(n); err != nil {
				return err
			}
			fmt.Fprintf(lines.withPrefix(""), "%s restarted: pid %d\n", n.name, n.cmd.Process.Pid)
		}
	}
}

// stopDemoNodes drains the nodes, and reports those that fail. It hides their logs, because nodes
// that stop together warn about each other.
func stopDemoNodes(nodes []*localNode, logs *muteSwitch, out io.Writer) {
	running := slices.DeleteFunc(slices.Clone(nodes), func(n *localNode) bool { return !n.isRunning() })
	logs.isMuted.Store(true)

	ctx, cancel := context.WithTimeout(context.Background(), demoStopTimeout)
	defer cancel()
	drainNodes(ctx, nodes)

	for _, n := range running {
		if !n.cmd.ProcessState.Success() {
			fmt.Fprintln(out, n.exitError())
		}
	}
}

// muteSwitch creates writers that can be muted together.
type muteSwitch struct{ isMuted atomic.Bool }

func (m *muteSwitch) wrap(w io.Writer) io.Writer { return &switchedWriter{m, w} }

type switchedWriter struct {
	group  *muteSwitch
	output io.Writer
}

func (w *switchedWriter) Write(b []byte) (int, error) {
	if w.group.isMuted.Load() {
		return len(b), nil
	}
	return w.output.Write(b)
}

// startApp starts a shell command. The returned channel receives an error if the command fails, and
// is closed when the command has exited. The returned function ends the command and its child
// processes, and waits until all of them have exited.
func startApp(line string, log io.Writer) (exited <-chan error, stop func(), err error) {
	ctx, kill := context.WithCancel(context.Background())
	cmd := shellCommand(ctx, line)
	cmd.Stdout = log
	cmd.Stderr = log

	if err := cmd.Start(); err != nil {
		kill()
		return nil, nil, fmt.Errorf("cannot run the command of --exec: %w", err)
	}

	outcome := make(chan error, 1)
	go func() {
		defer close(outcome)
		if err := cmd.Wait(); err != nil {
			outcome <- fmt.Errorf("the command of --exec failed: %w", err)
		}
	}()

	return outcome, func() {
		defer kill()
		terminateGroup(cmd.Process)
		killUnlessGroupEnds(cmd.Process, demoStopTimeout)
		<-outcome
	}, nil
}

// lineMerger merges the output of several writers into one, line by line.
type lineMerger struct {
	mu     sync.Mutex
	output io.Writer
}

// withPrefix returns a writer that adds prefix to each line. Only one goroutine may write to it.
func (l *lineMerger) withPrefix(prefix string) io.Writer {
	return &prefixWriter{lineWriter: l, prefix: prefix}
}

// maxPrefixedLineBytes is the length in bytes at which an unterminated line is split.
const maxPrefixedLineBytes = 64 << 10

type prefixWriter struct {
	lineWriter  *lineMerger
	prefix      string
	partialLine []byte
}

func (p *prefixWriter) Write(b []byte) (int, error) {
	p.partialLine = append(p.partialLine, b...)
	for {
		head := p.partialLine[:min(len(p.partialLine), maxPrefixedLineBytes)]
		end := bytes.IndexByte(head, '\n') + 1
		if end == 0 && len(head) < maxPrefixedLineBytes {
			return len(b), nil
		}
		if end == 0 {
			end = maxPrefixedLineBytes
		}

		line := strings.TrimRight(string(head[:end]), "\n")
		p.partialLine = p.partialLine[:copy(p.partialLine, p.partialLine[end:])]

		p.lineWriter.mu.Lock()
		io.WriteString(p.lineWriter.output, p.prefix+line+"\n")
		p.lineWriter.mu.Unlock()
	}
}

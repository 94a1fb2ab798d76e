package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"kleeblatt/chaos/bench/websocket"
	"kleeblatt/internal/base/portblock"
	"kleeblatt/internal/testing/child"
	"kleeblatt/internal/testing/pgserver"
	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/testing/task"
)

const pollInterval = 100 * time.Millisecond

// bench is a database, the nodes of one system, and one subscriber.
type bench struct {
	system
	ctx  context.Context
	fail context.CancelCauseFunc

	db     *pgserver.Server
	conn   pgserver.Conn
	nodes  []*child.Process
	urls   []string
	seed   string
	holder int // the index of the node that relays

	committed int
	arrivals  chan time.Time
}

func runBench(
	ctx context.Context,
	s system,
	nodes int,
	measure func(*bench) (string, error),
) (result string, err error) {
	ctx, cancel := context.WithTimeout(ctx, measurementTimeout)
	defer cancel()
	b := &bench{system: s, arrivals: make(chan time.Time, latencyCommits)}
	b.ctx, b.fail = context.WithCancelCause(ctx)
	// Vacuum would hide the cost of deleted rows, at a random moment.
	b.db, err = pgserver.New(b.takePort(), "autovacuum=off")
	if err != nil {
		return "", err
	}
	defer b.db.Close()
	defer func() {
		for _, p := range b.nodes {
			p.WaitOrKill(0)
		}
	}()
	if err := b.start(nodes); err != nil {
		return "", cmp.Or(context.Cause(b.ctx), err)
	}
	return measure(b)
}

// start returns when a first event has arrived. The subscriber is not on the relaying node if there
// is another.
func (b *bench) start(nodes int) (err error) {
	b.conn, err = b.db.Connect()
	if err == nil {
		_, err = b.conn.Query(b.schema)
	}
	for err == nil && len(b.nodes) < nodes {
		err = b.startNode()
	}
	if err != nil {
		return err
	}
	if nodes > 1 {
		task.Until(b.ctx, pollInterval, func() bool {
			name, _ := b.conn.Query(fmt.Sprint("SELECT node FROM kleeblatt.relay WHERE reach = ", nodes))
			_, err := fmt.Sscanf(name, "n%d", &b.holder)
			return err == nil
		})
	}
	if err := cmp.Or(b.startSubscriber(b.urls[(b.holder+1)%nodes]), b.commit(1)); err != nil {
		return err
	}
	_, err = b.await(1)
	return err
}

func (b *bench) takePort() int {
	port, err := portblock.Take()
	if err != nil {
		b.fail(err)
	}
	return port
}

func (b *bench) startNode() error {
	name := fmt.Sprint("n", len(b.nodes))
	port := strconv.Itoa(b.takePort())
	gossip := strconv.Itoa(b.takePort())
	b.seed = cmp.Or(b.seed, gossip)
	dir := filepath.Join(b.db.Dir, name)
	config := strings.NewReplacer("{name}", name, "{dir}", dir, "{port}", port, "{gossip}", gossip,
		"{link}", strconv.Itoa(b.takePort()),
		"{seed}", b.seed, "{database}", b.db.URL()).Replace(b.config)
	if err := os.WriteFile(dir+".yaml", []byte(config), 0o600); err != nil {
		return err
	}
	var output bytes.Buffer
	cmd := exec.Command(b.command[0], append(b.command[1:], dir+".yaml")...)
	cmd.Stdout = &output
	cmd.Stderr = &output
	p, err := child.Start(cmd)
	if err != nil {
		return err
	}
	go func() {
		if p.Wait() != nil && cmd.ProcessState.Exited() {
			b.fail(fmt.Errorf("%s has exited: %s", name, &output))
		}
	}()
	b.nodes, b.urls = append(b.nodes, p), append(b.urls, "ws://127.0.0.1:"+port+b.path)
	return nil
}

func (b *bench) startSubscriber(url string) error {
	var c *websocket.Conn
	task.Until(b.ctx, pollInterval, func() bool {
		c, _ = websocket.Dial(b.ctx, url, b.subprotocol, websocket.Text, 0)
		return c != nil
	})
	if c == nil {
		return context.Cause(b.ctx)
	}
	for _, step := range b.subscribe {
		if err := c.Request(step[0], step[1]); err != nil {
			return err
		}
	}
	c.Socket.SetDeadline(time.Time{})
	go func() { b.fail(b.receive(c)) }()
	return nil
}

// receive passes on the arrival time of each event, and fails if one is missing, repeated or out of
// order.
func (b *bench) receive(c *websocket.Conn) (err error) {
	defer c.Socket.Close()
	for buffer, next := make([]byte, 32<<20), 1; err == nil; {
		err = c.Receive(buffer, func(message []byte) error {
			for _, payload := range bytes.Split(message, []byte("#"))[1:] {
				if !bytes.HasPrefix(payload, []byte(strconv.Itoa(next)+"x")) {
					return fmt.Errorf("got the event %.10s, want %d", payload, next)
				}
				next++
				b.arrivals <- time.Now()
			}
			return nil
		})
	}
	return err
}

// commit publishes numbered payloads of 100 bytes in one transaction.
func (b *bench) commit(count int) error {
	_, err := b.conn.Query(fmt.Sprintf("%s FROM generate_series(%d, %d) n, rpad('#' || n, 100, 'x') payload",
		b.publish, b.committed+1, b.committed+count))
	b.committed += count
	return err
}

// await waits for further events, and returns when the last one arrived.
func (b *bench) await(count int) (last time.Time, err error) {
	for range count {
		select {
		case last = <-b.arrivals:
		case <-b.ctx.Done():
			return last, context.Cause(b.ctx)
		}
	}
	return last, nil
}

// cpuTime returns the CPU time of the first node and of the database, without the connection that
// commits.
func (b *bench) cpuTime() (total time.Duration) {
	pids, err := b.conn.Query(fmt.Sprint("SELECT pid FROM pg_stat_activity WHERE pid <> pg_backend_pid() UNION SELECT ",
		b.nodes[0].PID()))
	if err != nil {
		b.fail(err)
	}
	for field := range strings.FieldsSeq(pids) {
		pid, _ := strconv.Atoi(field)
		used, _ := procfs.CPUTime(pid)
		total += used
	}
	return total
}

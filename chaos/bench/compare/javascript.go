package compare

import (
	"bufio"
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"kleeblatt/internal/testing/child"
	"kleeblatt/internal/wamp"
)

//go:embed subscriber.mjs
var subscriberScript []byte

// A JavaScript subscriber receives scriptBatches batches of scriptBatch events.
const scriptBatch, scriptBatches = 50, 200

// javaScript measures the CPU time that kleeblatt.js needs to receive a document of 10 KB, relative
// to autobahn-js. Both run in Node.js with their default serializers.
func (t *trial) javaScript(ctx context.Context) ([]float64, error) {
	nodeJS := os.Getenv("KLEEBLATT_NODE")
	modules := os.Getenv("KLEEBLATT_NODE_MODULES")
	if _, err := os.Stat(filepath.Join(modules, "autobahn")); err != nil || nodeJS == "" || modules == "" {
		return nil, fmt.Errorf("%w: needs Node.js and autobahn", errUnavailable)
	}
	c, err := t.launch(ctx, setup{})
	if err != nil {
		return nil, err
	}
	module, err := c.Get(ctx, 0, "http://{host}:{port}/kleeblatt.js")
	if err != nil {
		return nil, err
	}
	modules, err = filepath.Abs(modules)
	if err != nil {
		return nil, err
	}
	script := c.Fill(0, "{dir}/subscriber.mjs")
	if err := cmp.Or(
		os.WriteFile(script, subscriberScript, 0o644),
		os.WriteFile(c.Fill(0, "{dir}/kleeblatt.mjs"), module, 0o644),
		os.Symlink(modules, c.Fill(0, "{dir}/node_modules")),
	); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var subscribers []*scriptSubscriber
	defer func() {
		cancel()
		for _, s := range subscribers {
			s.Wait()
		}
	}()
	for _, library := range []string{"kleeblatt", "autobahn"} {
		topic := "compare.script." + library
		cmd := exec.CommandContext(ctx, nodeJS, script, library, c.URLs[0], c.System.Realm, topic,
			fmt.Sprint(scriptBatch), fmt.Sprint(max(2, t.scaled(scriptBatches))))
		s, err := c.startScript(ctx, cmd, topic)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", library, err)
		}
		subscribers = append(subscribers, s)
	}
	// The clients take turns, so a change in the machine's speed affects both.
	for subscribers[0].ready || subscribers[1].ready {
		for _, s := range subscribers {
			if err := s.feed(); err != nil {
				return nil, err
			}
		}
	}
	ours, err := subscribers[0].result()
	if err != nil {
		return nil, err
	}
	theirs, err := subscribers[1].result()
	return []float64{ours / theirs}, err
}

// scriptSubscriber is a running subscriber script, and the publisher of its events.
type scriptSubscriber struct {
	*child.Piped
	lines     *bufio.Scanner
	stderr    strings.Builder
	documents *stream
	ready     bool // it has requested a batch
}

// startScript starts the script and waits until it has subscribed or failed.
func (p startedProgram) startScript(ctx context.Context, cmd *exec.Cmd, topic string) (*scriptSubscriber, error) {
	at, err := p.clientsAt(0, wamp.JSON, false)
	if err != nil {
		return nil, err
	}
	publisher, err := at.open(ctx, 0)
	if err != nil {
		return nil, err
	}
	s := &scriptSubscriber{documents: newStream(publisher, nil, topic, rows10KB)}
	cmd.Stderr = &s.stderr
	s.Piped, err = child.StartPiped(cmd)
	if err != nil {
		return nil, err
	}
	s.lines = bufio.NewScanner(s.Out)
	s.await()
	return s, nil
}

func (s *scriptSubscriber) await() { s.ready = s.lines.Scan() && s.lines.Text() == "next" }

// feed publishes a batch if the script has requested one, and waits until the script has received
// it.
func (s *scriptSubscriber) feed() error {
	if !s.ready {
		return nil
	}
	if err := s.documents.publish(scriptBatch); err != nil {
		return err
	}
	s.await()
	return nil
}

// result waits until the script has exited, and returns its CPU time per event.
func (s *scriptSubscriber) result() (float64, error) {
	if err := s.Wait(); err != nil {
		return 0, fmt.Errorf("%s: %w: %s", s.documents.topic, err, strings.TrimSpace(s.stderr.String()))
	}
	return strconv.ParseFloat(s.lines.Text(), 64)
}

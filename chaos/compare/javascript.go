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

	"kleeblatt/internal/wamp"
)

//go:embed subscriber.mjs
var subscriberScript []byte

// A JavaScript subscriber receives scriptBatches batches of scriptBatch events.
const scriptBatch, scriptBatches = 50, 200

// javaScript measures the CPU time that kleeblatt.js needs to receive a document of 10 KB, relative to autobahn-js. Both run
// in Node.js with their default serializers.
func (t *trial) javaScript(ctx context.Context) ([]float64, error) {
	nodeJS, modules := os.Getenv("KLEEBLATT_NODE"), os.Getenv("KLEEBLATT_NODE_MODULES")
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
	if modules, err = filepath.Abs(modules); err != nil {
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
	var cost [2]float64
	for i, library := range []string{"kleeblatt", "autobahn"} {
		topic := "compare.script." + library
		cmd := exec.CommandContext(ctx, nodeJS, script, library, c.URLs[0], c.System.Realm, topic, fmt.Sprint(scriptBatch), fmt.Sprint(max(2, t.scaled(scriptBatches))))
		if cost[i], err = c.feed(ctx, cmd, topic); err != nil {
			return nil, fmt.Errorf("%s: %w", library, err)
		}
	}
	return []float64{cost[0] / cost[1]}, nil
}

// feed runs the subscriber script, publishes a batch whenever it asks for one, and returns its CPU time per event.
func (c contestant) feed(ctx context.Context, cmd *exec.Cmd, topic string) (cost float64, err error) {
	at, err := c.clientsAt(0, wamp.JSON, false)
	if err != nil {
		return 0, err
	}
	publisher, err := at.open(ctx, 0)
	if err != nil {
		return 0, err
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return 0, err
	}
	documents, lines := newStream(publisher, nil, topic, rows10KB), bufio.NewScanner(stdout)
	for lines.Scan() && lines.Text() == "next" {
		if err = documents.publish(scriptBatch); err != nil {
			cmd.Process.Kill()
			break
		}
	}
	if err = cmp.Or(err, cmd.Wait()); err != nil {
		return 0, fmt.Errorf("%w: %s", err, strings.TrimSpace(stderr.String()))
	}
	return strconv.ParseFloat(lines.Text(), 64)
}

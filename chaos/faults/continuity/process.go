package continuity

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"

	"kleeblatt/internal/testing/child"
	"kleeblatt/internal/testing/task"
)

//go:embed clients.mjs
var javaScriptClients []byte

//go:embed clients.py
var pythonClients []byte

// process is a child process with clients of one language.
type process struct {
	kind  Kind
	specs []spec

	child   *child.Piped // its input stays open, so it ends with this process
	reading sync.WaitGroup
}

// writeScripts writes clients.py, and puts clients.mjs beside the client module that the nodes
// serve to web pages.
func (r *run) writeScripts(ctx context.Context) error {
	var module []byte
	// a request may time out on a busy machine
	err := task.RetryWithin(ctx, joinTimeout, pollEvery, func(ctx context.Context) (err error) {
		module, err = r.nodes.cluster.Get(ctx, 0, "http://{host}:{port}/kleeblatt.js")
		return err
	})
	if err != nil {
		return fmt.Errorf("kleeblatt.js: %w", err)
	}
	return errors.Join(
		os.WriteFile(filepath.Join(r.dir, "kleeblatt.mjs"), module, 0o644),
		os.WriteFile(filepath.Join(r.dir, "clients.mjs"), javaScriptClients, 0o644),
		os.WriteFile(filepath.Join(r.dir, "clients.py"), pythonClients, 0o644))
}

// startProcess starts client process i and feeds its records into the ledger.
func (r *run) startProcess(i int, p *process) error {
	command := []string{cmp.Or(r.cfg.GoClients, "kleeblatt-chaos"), ClientsCommand}
	switch p.kind {
	case JavaScript:
		command = []string{r.cfg.NodeJS, filepath.Join(r.dir, "clients.mjs")}
	case Python:
		command = []string{r.cfg.Python, filepath.Join(r.dir, "clients.py")}
	}
	log, err := os.Create(filepath.Join(r.dir, fmt.Sprintf("process-%d.log", i)))
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stderr = log
	started, err := child.StartPiped(cmd)
	if err != nil {
		return err
	}
	p.child = started
	p.reading.Go(func() {
		err := r.readRecords(started.Out)
		cmd.Process.Kill()
		if status := started.Wait(); started.Crash() != nil {
			r.abort(fmt.Errorf("the %s clients of process %d have ended (%v; %v): see %s",
				p.kind, i, err, status, log.Name()))
		}
	})
	return json.NewEncoder(started.In).Encode(append([]spec{}, p.specs...))
}

func (r *run) readRecords(out io.Reader) error {
	for decoder := json.NewDecoder(out); ; {
		var rec record
		if err := decoder.Decode(&rec); err != nil {
			return err
		}
		r.take(rec)
	}
}

func (p *process) stop() {
	if p.child != nil {
		p.child.Stop(os.Kill)
		p.reading.Wait()
	}
}

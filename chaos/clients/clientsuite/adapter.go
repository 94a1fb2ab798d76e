package clientsuite

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"sync"
	"time"

	"kleeblatt/internal/testing/child"
)

// An Adapter is a program that wraps a client library.
type Adapter struct {
	Name    string
	Command []string
}

// exitTimeout is the time that an adapter gets to exit after its input has ended.
const exitTimeout = 5 * time.Second

// adapterProcess is a running adapter. It is safe for concurrent use.
type adapterProcess struct {
	features []string
	child    *child.Piped
	// aliveCtx ends when the adapter's output does, with the reason as its cause.
	aliveCtx context.Context

	stdinMu sync.Mutex

	mu             sync.Mutex
	lastCommandID  int
	outputHandlers map[int]func(output map[string]any) // by command id
}

// startProcess starts an adapter and waits for its list of features.
func startProcess(ctx context.Context, a Adapter, stderr io.Writer) (*adapterProcess, error) {
	cmd := exec.Command(a.Command[0], a.Command[1:]...)
	cmd.Stderr = stderr
	cmd.WaitDelay = exitTimeout
	started, err := child.StartPiped(cmd)
	if err != nil {
		return nil, fmt.Errorf("cannot start the adapter %s: %w", a.Name, err)
	}
	p := &adapterProcess{child: started, outputHandlers: map[int]func(map[string]any){}}
	alive, end := context.WithCancelCause(context.Background())
	p.aliveCtx = alive
	greeted := make(chan struct{})
	go func() {
		err := p.readOutput(bufio.NewReader(started.Out), greeted)
		end(fmt.Errorf("the adapter %s %w", a.Name, err))
	}()
	select {
	case <-greeted:
		return p, nil
	case <-alive.Done():
		err = context.Cause(alive)
	case <-ctx.Done():
		err = fmt.Errorf("the adapter %s has not printed its features: %w", a.Name, context.Cause(ctx))
	}
	p.kill()
	return nil, err
}

// readOutput passes each line to the receiver for its id, and returns why it has stopped.
func (p *adapterProcess) readOutput(r *bufio.Reader, greeted chan<- struct{}) error {
	var greeting struct{ Features []string }
	if err := readLine(r, &greeting); err != nil {
		return err
	}
	p.features = greeting.Features
	close(greeted)
	for {
		var output map[string]any
		if err := readLine(r, &output); err != nil {
			return err
		}
		id, _ := output["id"].(float64)
		p.mu.Lock()
		receive := p.outputHandlers[int(id)]
		p.mu.Unlock()
		if receive == nil {
			return fmt.Errorf("has printed a line without the id of a command:%s", formatValues([]any{output}))
		}
		delete(output, "id")
		receive(output)
	}
}

func readLine(r *bufio.Reader, target any) error {
	line, err := r.ReadBytes('\n')
	if err != nil {
		return errors.New("has exited")
	}
	if json.Unmarshal(line, target) != nil {
		return fmt.Errorf("has printed %.200q, which is not a JSON object: log to standard error", line)
	}
	return nil
}

// send gives a command the next id and sends it. receive gets the reply and the events with that
// id.
func (p *adapterProcess) send(command map[string]any, receive func(output map[string]any)) (id int) {
	p.mu.Lock()
	p.lastCommandID++
	id = p.lastCommandID
	p.outputHandlers[id] = receive
	p.mu.Unlock()

	command["id"] = id
	p.stdinMu.Lock()
	defer p.stdinMu.Unlock()
	json.NewEncoder(p.child.In).Encode(command) // fails only if the adapter has exited, which alive reports
	return id
}

func (p *adapterProcess) kill() { p.child.WaitOrKill(0) }

// stop closes the adapter's input and waits for it to exit.
func (p *adapterProcess) stop() {
	p.child.In.Close()
	p.child.WaitOrKill(exitTimeout)
}

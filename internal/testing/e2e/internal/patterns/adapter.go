//go:build linux

package patterns

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"sync"
	"testing"
	"time"

	"kleeblatt/internal/testing/child"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/testing/testutil"
)

// An adapter is a process that turns commands into calls of a library.
type adapter struct {
	in io.Writer

	mu       sync.Mutex
	commands []*command // by id, from 1
}

// A command is a request to an adapter. It also stands for the object that it creates.
type command struct {
	id          int
	op          string
	reply       chan output
	events      chan string // the first argument of each event of a subscription
	invocations chan string // the ref of each invocation of a registration
}

// An output is a line that an adapter prints.
type output struct {
	ID    int
	Event string
	Ref   string
	Args  []any
	OK    struct{ Args []any }
	Error fields
}

// startAdapter runs an adapter until the test ends.
func startAdapter(t *testing.T, program string, args ...string) *adapter {
	log := new(testutil.Log)
	cmd := exec.Command(program, args...)
	cmd.Stderr = log
	process, err := child.StartPiped(cmd)
	if err != nil {
		t.Fatal(err)
	}

	a := &adapter{in: process.In}
	var reading sync.WaitGroup
	reading.Go(func() {
		if err := a.read(process.Out); err != io.EOF {
			t.Errorf("cannot read the adapter's output: %v", err)
		}
	})

	t.Cleanup(func() {
		process.In.Close()
		process.WaitOrKill(e2e.Patience)
		reading.Wait()
		if t.Failed() {
			t.Logf("log of the adapter:\n%s", log)
		}
	})
	return a
}

// read passes each line to the command with its id.
func (a *adapter) read(r io.Reader) error {
	for decoder := json.NewDecoder(r); ; {
		var line output
		if err := decoder.Decode(&line); err != nil {
			return err
		}
		if line.ID == 0 { // the list of features
			continue
		}

		a.mu.Lock()
		c := a.commands[line.ID-1]
		a.mu.Unlock()

		switch line.Event {
		case "":
			c.reply <- line
		case "event":
			task.Offer(c.events, fmt.Sprint(first(line.Args)))
		case "invocation":
			task.Offer(c.invocations, line.Ref)
		}
	}
}

// start sends a command without waiting for its reply.
func (a *adapter) start(t *testing.T, op string, request fields) *command {
	c := &command{
		op:          op,
		reply:       make(chan output, 1),
		events:      make(chan string, maxQueuedEvents),
		invocations: make(chan string, maxQueuedEvents),
	}
	a.mu.Lock()
	a.commands = append(a.commands, c)
	c.id = len(a.commands)
	a.mu.Unlock()

	request["id"] = c.id
	request["op"] = op
	if err := json.NewEncoder(a.in).Encode(request); err != nil {
		t.Fatalf("%s: %v", op, err)
	}
	return c
}

// result waits for the reply, and returns the first value of a call's result.
func (c *command) result(t *testing.T) (any, error) {
	select {
	case reply := <-c.reply:
		return first(reply.OK.Args), c.errorOf(reply)
	case <-time.After(e2e.Patience):
		t.Fatalf("%s: no reply", c.op)
		return nil, nil
	}
}

func (c *command) errorOf(reply output) error {
	if reply.Error == nil {
		return nil
	}
	return fmt.Errorf("%s failed with %v", c.op, reply.Error)
}

// await waits until the command has succeeded.
func (c *command) await(t *testing.T) *command {
	if _, err := c.result(t); err != nil {
		t.Fatal(err)
	}
	return c
}

func first(values []any) any {
	if len(values) == 0 {
		return nil
	}
	return values[0]
}

// A session is a party that uses a library.
type session struct {
	adapter  *adapter
	id       int
	hostPort string
}

func (a *adapter) connect(t *testing.T, address string) party {
	c := a.start(t, "connect", fields{"urls": []string{"ws://" + address + "/ws"}, "realm": "realm1"}).await(t)
	return &session{adapter: a, id: c.id, hostPort: address}
}

func (s *session) address() string { return s.hostPort }

// start sends a command for this session without waiting for its reply.
func (s *session) start(t *testing.T, op string, request fields) *command {
	request["on"] = s.id
	return s.adapter.start(t, op, request)
}

// end ends a subscription, registration or membership with the operation op.
func (s *session) end(t *testing.T, op string, object *command) {
	s.adapter.start(t, op, fields{"on": object.id}).await(t)
}

// close waits for the reply to GOODBYE.
func (s *session) close(t *testing.T) { s.start(t, "close", fields{}).await(t) }

func (s *session) subscribe(t *testing.T, topic string, options fields) <-chan string {
	return s.start(t, "subscribe", fields{"topic": topic, "options": options}).await(t).events
}

func (s *session) publish(t *testing.T, topic, value string, options fields) {
	acknowledged := fields{"acknowledge": true}
	maps.Copy(acknowledged, options)
	s.start(t, "publish", fields{"topic": topic, "args": []any{value}, "options": acknowledged}).await(t)
}

func (s *session) call(t *testing.T, procedure string, args ...any) (any, error) {
	return s.start(t, "call", fields{"procedure": procedure, "args": append([]any{}, args...)}).result(t)
}

func (s *session) register(t *testing.T, procedure string, options fields) *command {
	return s.start(t, "register", fields{"procedure": procedure, "options": options}).await(t)
}

// serve runs handler as the callee of a call that has been started, and waits for its result.
func (s *session) serve(t *testing.T, registration, call *command, handler func()) error {
	select {
	case ref := <-registration.invocations:
		handler()
		s.adapter.start(t, "return", fields{"ref": ref}).await(t)
	case reply := <-call.reply:
		return fmt.Errorf("the call has not reached its callee: %w", call.errorOf(reply))
	case <-time.After(e2e.Patience):
		t.Fatal("no invocation")
	}

	_, err := call.result(t)
	return err
}

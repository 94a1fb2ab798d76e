package goadapter

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

var features = []string{
	"streams",
	"outbox",
	"not_recorded",
	"sync",
	"volatile",
	"minority",
	"scram",
	"wampcra",
	"cryptosign",
	"flush",
}

// A command is one line from the runner. Each operation uses some of the fields.
type command struct {
	ID  int
	Op  string
	On  int
	Ref string

	URLs       []string
	Realm      string
	Serializer string
	Wait       bool
	Background bool
	Auth       credentials
	Timers     map[string]millis
	Timeout    millis

	HideErrors *bool `json:"hide_errors"`

	Topic     string
	Procedure string
	Options   options
	Args      []any
	Kwargs    map[string]any
	Value     any
	State     any
	URI       string
	Message   string
	Final     bool
	Apply     bool
	Relay     *command

	Handle string
	From   uint64

	Dir       string
	User      string
	Anonymous bool
	MaxBytes  int64 `json:"max_bytes"`
	Ordered   bool
	Key       string
}

// millis is a duration in the adapter protocol.
type millis int64

func (m millis) duration() time.Duration { return time.Duration(m) * time.Millisecond }

// fields is the content of a reply or an event.
type fields = map[string]any

// A commandTarget is an object that a command has created. start must not block: it returns the
// rest of the work as a task.
type commandTarget interface {
	startCommand(c *command) task
}

// A task finishes a command, and returns its reply.
type task func() (fields, error)

func unknownOp(c *command) task {
	return func() (fields, error) { return nil, fmt.Errorf("%d has no operation %q", c.On, c.Op) }
}

// A taskSequence runs tasks in the order in which they were added. Only the goroutine that reads
// commands may add tasks.
type taskSequence struct{ lastTaskDone chan struct{} }

func (s *taskSequence) enqueue(t task) task {
	previous := s.lastTaskDone
	done := make(chan struct{})
	s.lastTaskDone = done
	return func() (fields, error) {
		if previous != nil {
			<-previous
		}
		defer close(done)
		return t()
	}
}

type adapter struct {
	ctx context.Context // ends with the input

	outMu sync.Mutex
	out   *json.Encoder

	mu              sync.Mutex
	targetsByID     map[int]commandTarget
	callbacks       map[string]*callback
	lastCallbackRef int
}

// Run executes the commands from in until it ends.
func Run(in io.Reader, out io.Writer) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	a := &adapter{
		ctx:         ctx,
		out:         json.NewEncoder(out),
		targetsByID: map[int]commandTarget{},
		callbacks:   map[string]*callback{},
	}
	a.printLine(fields{"features": features})
	for decoder := json.NewDecoder(in); ; {
		c := new(command)
		err := decoder.Decode(c)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("invalid command: %w", err)
		}
		go a.runTaskAndReply(c, a.startCommand(c))
	}
}

func (a *adapter) startCommand(c *command) task {
	if c.Op == "connect" {
		return a.connect(c)
	}
	if c.Ref != "" {
		return a.continueCallback(c)
	}
	a.mu.Lock()
	o := a.targetsByID[c.On]
	a.mu.Unlock()
	if o == nil {
		return unknownOp(c)
	}
	return o.startCommand(c)
}

func (a *adapter) runTaskAndReply(c *command, t task) {
	result, err := t()
	switch {
	case err != nil:
		a.printLine(fields{"id": c.ID, "error": describeError(err)})
	case result == nil:
		a.printLine(fields{"id": c.ID, "ok": fields{}})
	default:
		a.printLine(fields{"id": c.ID, "ok": result})
	}
}

func (a *adapter) addTarget(id int, o commandTarget) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.targetsByID[id] = o
}

// emitEvent prints an event of the object with this id. details may be nil.
func (a *adapter) emitEvent(id int, event string, details fields) {
	if details == nil {
		details = fields{}
	}
	details["id"] = id
	details["event"] = event
	a.printLine(details)
}

func (a *adapter) printLine(line fields) {
	a.outMu.Lock()
	defer a.outMu.Unlock()
	a.out.Encode(line)
}

// operations is an object whose operations are independent of each other.
type operations map[string]func(c *command) error

func (o operations) startCommand(c *command) task {
	operation := o[c.Op]
	if operation == nil {
		return unknownOp(c)
	}
	return func() (fields, error) { return nil, operation(c) }
}

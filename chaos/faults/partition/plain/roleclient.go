package plain

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/task"
)

const (
	// setupTime bounds the setup of a session. A registration's claim waits 1 s
	// for unresponsive nodes, and the registrations of a killed node's old
	// sessions may linger briefly.
	setupTime = 20 * time.Second
	// redialPause is the delay between attempts. It is short, so that it does not
	// distort the measurements.
	redialPause = 20 * time.Millisecond
)

// roleClient is a client role on one node, which reconnects whenever its session
// ends. Each session is a separate party in the ledger, because the guarantees
// apply per session.
type roleClient struct {
	workload *Workload
	role     string
	at       *process
	begin    func(ctx context.Context, s *session) error
	number   int
	now      atomic.Pointer[session] // the current session, or nil
}

// session is one WAMP session of a client.
type session struct {
	party
	*client.Client
	at   *process
	ctx  context.Context // canceled when the session ends
	lost atomic.Value    // the reason why it ended, as a string
}

// keep maintains a session on the node until ctx ends.
func (c *roleClient) keep(ctx context.Context) {
	for ctx.Err() == nil {
		deaths := c.at.deaths.Load()
		s, cancel, err := c.connect(ctx)
		if err != nil {
			if ctx.Err() == nil && s != nil && c.at.deaths.Load() == deaths {
				c.workload.violation("%s could not set up its session: %v", s.name, err)
			}
			task.Pause(ctx, redialPause)
			continue
		}
		select {
		case <-s.Done():
		case <-ctx.Done():
		}
		c.now.Store(nil)
		cancel()
		if ctx.Err() == nil && c.at.deaths.Load() == deaths {
			c.workload.violation("the session of %s ended although its node was not killed: %v", s.name, s.lost.Load())
		}
		c.workload.ends(s)
		s.Close()
	}
}

// connect opens a session and runs the client's setup function. If only the setup
// fails, it returns the closed session with the error.
func (c *roleClient) connect(ctx context.Context) (*session, context.CancelFunc, error) {
	setup, done := context.WithTimeout(ctx, setupTime)
	defer done()
	c.number++
	s := &session{party: party{name: fmt.Sprintf("%s.%s.%d", c.role, c.at.name, c.number), node: c.at.name}, at: c.at}
	var err error
	s.Client, err = client.Dial(setup, client.Config{
		URLs: []string{c.at.url}, Serializer: c.at.serializer, NoReconnect: true, Agent: s.name,
		Notify: func(n client.Notice) {
			if n.Err != nil {
				s.lost.Store(n.Err.Error())
			}
		},
	})
	if err != nil {
		return nil, nil, err
	}
	var cancel context.CancelFunc
	s.ctx, cancel = context.WithCancel(ctx)
	go func() {
		<-s.Done()
		cancel()
	}()
	if err := c.begin(setup, s); err != nil {
		cancel()
		s.Close()
		return s, nil, err
	}
	c.now.Store(s)
	return s, cancel, nil
}

package pgrelay

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// maxRecheckCalls limits the first attempts in flight. Retries have as many of their own, so that they delay no new recheck.
	maxRecheckCalls = 8
	// minQueuedRechecks is the number of started rechecks below which the relay fetches more.
	minQueuedRechecks = 250
)

// recheck is a row of kleeblatt.due_rechecks.
type recheck struct {
	recheckKey
	IDs json.RawMessage `json:"ids"`
}

type recheckKey struct {
	AuthID  string `json:"authid"`
	IsRetry bool   `json:"is_retry"`
}

// recheckResult is an element of the argument of kleeblatt.record_rechecks.
type recheckResult struct {
	key       recheckKey
	IDs       json.RawMessage `json:"ids"`
	Problem   string          `json:"problem,omitempty"` // "" if the recheck is complete
	IsInvalid bool            `json:"is_invalid"`
}

// rechecker runs rechecks in the background. Its owner passes each value from results to finish.
type rechecker struct {
	session           *session
	running           map[recheckKey]bool
	slots, retrySlots chan struct{}
	results           chan recheckResult
	closed            chan struct{}
}

func newRechecker() *rechecker {
	return &rechecker{
		running: map[recheckKey]bool{}, slots: make(chan struct{}, maxRecheckCalls), retrySlots: make(chan struct{}, maxRecheckCalls),
		results: make(chan recheckResult), closed: make(chan struct{}),
	}
}

func (r *rechecker) wantsMore() bool { return len(r.running) < minQueuedRechecks }

// start starts the rechecks that are not running yet.
func (r *rechecker) start(c *Config, due []recheck) error {
	for _, x := range due {
		if r.running[x.recheckKey] {
			continue
		}
		if err := ensureSession(&r.session, c); err != nil {
			return err
		}
		r.running[x.recheckKey] = true
		go r.run(r.session, x)
	}
	return nil
}

func (r *rechecker) run(s *session, x recheck) {
	slots := r.slots
	if x.IsRetry {
		slots = r.retrySlots
	}
	slots <- struct{}{}
	err := callRecheck(s, x.AuthID)
	<-slots
	result := recheckResult{key: x.recheckKey, IDs: x.IDs}
	if err != nil {
		e, ok := errors.AsType[*routerError](err)
		result.Problem, result.IsInvalid = printable(err.Error()), ok && e.uri == wamp.ErrInvalidArgument
	}
	select {
	case r.results <- result:
	case <-r.closed:
	}
}

func (r *rechecker) finish(result recheckResult) { delete(r.running, result.key) }

func (r *rechecker) close() {
	close(r.closed)
	r.session.close()
}

// callRecheck returns nil if all nodes have confirmed the recheck of a user.
func callRecheck(s *session, authID string) error {
	body := fmt.Appendf(nil, `{},"%s",[%s]]`, wamp.ProcedureRecheckUser, toJSON(authID))
	return s.exchange(wamp.Call, [][]byte{body}, func(_ int, r response) error {
		if r.err != nil {
			return r.err
		}
		var result struct{ Unconfirmed []string }
		if args := codec.EncodedArguments(wamp.JSON, r.payload); len(args) == 0 || json.Unmarshal(args[0], &result) != nil || result.Unconfirmed == nil {
			return errors.New("the result of " + wamp.ProcedureRecheckUser + " is malformed")
		}
		if len(result.Unconfirmed) > 0 {
			return fmt.Errorf("node %s is absent or too old, or its authorizer fails", strings.Join(result.Unconfirmed, ", "))
		}
		return nil
	})
}

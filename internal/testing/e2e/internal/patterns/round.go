//go:build linux

package patterns

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
)

// A round is one run of a pattern.
type round struct {
	t *testing.T
	// a relies on a response of its node, which runs this version. b uses any node.
	a, b    party
	connect connectFunc
	number  int
}

// uri returns a topic or procedure that no other round uses.
func (r *round) uri(name string) string { return fmt.Sprintf("app.round%d.%s", r.number, name) }

// newSession opens another session at the address of a party. The caller has to close it.
func (r *round) newSession(beside party) *session { return r.connect(r.t, beside.address()).(*session) }

// everywhere returns the options for a subscription or registration that only prepares a pattern.
// It is in effect on all nodes when it is confirmed, whichever release confirms it.
func everywhere(options fields) fields {
	all := fields{"x_barrier": e2e.Patience.Milliseconds()}
	maps.Copy(all, options)
	return all
}

// expect checks the next events of a subscription.
func (r *round) expect(events <-chan string, want ...string) error {
	for i := range want {
		select {
		case got := <-events:
			if got != want[i] {
				return fmt.Errorf("event %d is %q, want the events %q", i+1, got, want)
			}
		case <-time.After(e2e.Patience):
			return fmt.Errorf("event %d is missing, want the events %q", i+1, want)
		}
	}
	return nil
}

// expectArrival checks that the first event of a topic has not been lost. Until an event arrives,
// its publisher sends further ones, which reveal a loss without a long timeout.
func (r *round) expectArrival(events <-chan string, want string, publisher party, topic string) error {
	const interval = 100 * time.Millisecond
	for range e2e.Patience / interval {
		select {
		case got := <-events:
			if got != want {
				return fmt.Errorf("the event %q is lost, and the subscriber got a later one", want)
			}
			return nil
		case <-time.After(interval):
			publisher.publish(r.t, topic, "later", fields{"exclude_me": false})
		}
	}
	return fmt.Errorf("the subscriber got neither the event %q nor a later one", want)
}

// list calls a procedure that returns a list.
func (r *round) list(caller party, procedure string, args ...any) []any {
	result, err := caller.call(r.t, procedure, args...)
	if err != nil {
		r.t.Fatal(err)
	}

	list, ok := result.([]any)
	if !ok {
		r.t.Fatalf("%s returned %v, want a list", procedure, result)
	}
	return list
}

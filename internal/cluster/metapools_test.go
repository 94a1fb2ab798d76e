package cluster_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kleeblatt/chaos/simnode/simtest"
)

// callUntilRefused repeats a call in fresh sessions of eve, until the node refuses one and names the pool. It returns how many
// calls are pending. Each session ends after its calls.
func (w *tenants) callUntilRefused(pool, procedure string) (pending int) {
	w.T.Helper()
	for range 100 {
		eve := w.login(0, "tenant.acme", "eve")
		for request := range 1000 {
			switch response := eve.Request(`[48,%d,{},%q]`, request+1, procedure); {
			case strings.Contains(response, pool):
				return pending
			case response != "":
				w.T.Fatalf("%s does not wait: %s", procedure, response)
			}
			pending++
		}
		eve.Leave()
	}
	w.T.Fatalf("%d calls of %s are pending, and none is refused", pending, procedure)
	return pending
}

// The others get their lists in turn with eve, not after all of hers.
func TestOneUserCannotDelayTheListsOfOthers(t *testing.T) {
	t.Parallel()
	w := newTenants(t, nil, "a")
	var jobs []func()
	w.Nodes[0].Background = func(job func()) bool {
		jobs = append(jobs, job)
		return true
	}
	if pending := w.callUntilRefused("pending lists", "wamp.session.list"); pending != 4096 {
		t.Errorf("a sole user gets %d pending lists", pending)
	}
	others := []*simtest.Tenant{w.login(0, "tenant.globex", "bob"), w.login(0, "tenant.acme", "alice")}
	for _, c := range others {
		c.Request(`[48,1,{},"wamp.session.list"]`)
	}
	const turns = 3 // eve, bob, alice
	for _, job := range jobs[:turns] {
		job()
	}
	w.Run()
	for i, c := range others {
		if got := c.Take(); !strings.HasPrefix(got, "[50,1,") {
			t.Errorf("caller %d has %q after %d lists", i, got, turns)
		}
	}
	for _, job := range slices.Clone(jobs[turns:]) {
		job()
	}
	w.Run()
	if pending := w.callUntilRefused("pending lists", "wamp.session.list"); pending != 4096 {
		t.Errorf("%d pending lists after the queue has drained", pending)
	}
}

func TestOneUserCannotTakeAllBarriers(t *testing.T) {
	t.Parallel()
	w := newTenants(t, nil, "a", "b")
	bob := w.login(0, "tenant.globex", "bob")
	for round := range 2 {
		w.Hold("b", "a")
		bob.Must("[33,", `[32,1,{},"unconfirmed.%d"]`, round)
		if pending := w.callUntilRefused("pending barriers and claims", "kleeblatt.barrier"); pending != 16384 {
			t.Errorf("a sole user gets %d pending barriers", pending)
		}
		requests := []string{`[48,2,{},"kleeblatt.barrier"]`, `[32,3,{"x_barrier":1000},"topic.%d"]`, `[64,4,{},"procedure.%d"]`}
		for _, request := range requests {
			if got := bob.Request("%s", strings.ReplaceAll(request, "%d", fmt.Sprint(round))); got != "" {
				t.Errorf("%s does not wait: %s", request, got)
			}
		}
		w.Release("b", "a")
		w.Run()
		got := bob.Take()
		for _, want := range []string{`[50,2,{},[{"acked":1,"of":1}]]`, "[33,3,", "[65,4,"} {
			if !strings.Contains(got, want) {
				t.Errorf("the other tenant got %q, want %q", got, want)
			}
		}
	}
}

package integration

import (
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kleeblatt/internal/testing/simnode/simtest"
)

// orderedRequests are played in pairs. N stands for the request id. The session holds the
// subscription HELD_SUB and the registration HELD_REG, and has once had FORMER_SUB.
var orderedRequests = []string{
	`[32,N,{},"t.new"]`,
	`[32,N,{"get_retained":true},"t.new"]`,
	`[32,N,{"get_retained":true},"t.held"]`,
	`[34,N,HELD_SUB]`,
	`[34,N,FORMER_SUB]`,
	`[16,N,{"acknowledge":true,"exclude_me":false},"t.new",["event"]]`,
	`[16,N,{"acknowledge":true,"exclude_me":false,"retain":true},"t.held",["value"]]`,
	`[64,N,{},"p.new"]`,
	`[64,N,{},"shared.held"]`,
	`[64,N,{"match":"prefix"},"p."]`,
	`[64,N,{"match":"wildcard"},".new"]`,
	`[64,N,{"invoke":"roundrobin"},"p.new"]`,
	`[66,N,HELD_REG]`,
	`[48,N,{},"p.new"]`,
	`[48,N,{},"shared.held"]`,
	`[48,N,{},"kleeblatt.retained.clear",["t.held"]]`,
}

// orderedReads have no effect that a later request could overtake.
var orderedReads = []string{
	`[48,N,{},"wamp.registration.lookup",["p.new"]]`,
	`[48,N,{},"wamp.registration.lookup",["shared.held"]]`,
	`[48,N,{},"wamp.subscription.lookup",["t.new"]]`,
	`[48,N,{},"wamp.subscription.count_subscribers",[FORMER_SUB]]`,
}

// settlingTime covers all waits of a request between near nodes.
const settlingTime = 100 * time.Millisecond

var longNumber = regexp.MustCompile(`[0-9]{6,}`)

// idIn returns the id in a SUBSCRIBED or REGISTERED.
func idIn(t *testing.T, response string) string {
	t.Helper()
	var fields []json.Number
	if err := json.Unmarshal([]byte(response), &fields); err != nil || len(fields) != 3 {
		t.Fatalf("got %q (error %v), want a response with an id", response, err)
	}
	return fields[2].String()
}

// settled lets a request and its effects end, and returns what its session has received.
func settled(w *simtest.TenantWorld, c *simtest.Tenant, request string) string {
	c.Send([]byte(request))
	w.Advance(settlingTime)
	return c.Take()
}

// playRequests sends requests and then probes their effect. It returns what the session and a
// fallback callee have received, sorted and without ids.
func playRequests(t *testing.T, nodes []string, awaitsEach bool, requests ...string) []string {
	w := simtest.NewTenantWorld(t, nil, nodes...)
	w.Latency = 2 * time.Millisecond
	c := w.Join(0, "realm1")
	fallback := w.Join(0, "realm1")

	settled(w, fallback, `[64,1,{"match":"prefix"},"shared."]`)
	formerSub := idIn(t, settled(w, c, `[32,1,{},"t.new"]`))
	settled(w, c, `[34,2,`+formerSub+`]`)
	heldSub := idIn(t, settled(w, c, `[32,3,{},"t.held"]`))
	heldReg := idIn(t, settled(w, c, `[64,4,{},"shared.held"]`))

	for i, request := range requests {
		ids := strings.NewReplacer(
			"N,", strconv.Itoa(5+i)+",", "HELD_SUB", heldSub, "FORMER_SUB", formerSub, "HELD_REG", heldReg)
		c.Loop.Handler.Received(c.Conn, []byte(ids.Replace(request)))
		c.Loop.Due = true
		if awaitsEach {
			w.Run()
			w.Advance(settlingTime)
		}
	}
	w.Run()
	w.Advance(settlingTime)

	fallback.Send([]byte(`[16,2,{},"t.new",["probe"]]`))
	fallback.Send([]byte(`[16,3,{},"t.held",["probe"]]`))
	fallback.Send([]byte(`[48,4,{},"p.new"]`))
	fallback.Send([]byte(`[48,5,{},"shared.held"]`))
	w.Advance(settlingTime)

	var got []string
	for _, m := range c.Received {
		got = append(got, longNumber.ReplaceAllString(m, "#"))
	}
	for _, m := range fallback.Received {
		got = append(got, "fallback "+longNumber.ReplaceAllString(m, "#"))
	}
	slices.Sort(got)
	return got
}

func TestPairsOfRequestsTakeEffectInOrder(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, nodes := range [][]string{{"a"}, {"a", "b"}} {
		t.Run(strings.Join(nodes, ""), func(t *testing.T) {
			t.Parallel()
			for _, first := range orderedRequests {
				for _, second := range slices.Concat(orderedRequests, orderedReads) {
					awaited := playRequests(t, nodes, true, first, second)
					atOnce := playRequests(t, nodes, false, first, second)
					if diff := cmp.Diff(awaited, atOnce); diff != "" {
						t.Errorf("%s and %s (-awaited +sent at once):\n%s", first, second, diff)
					}
				}
			}
		})
	}
}

// The round trip to the peer exceeds the limit of the other waits.
func TestCallWaitsOnlyForARegistrationThatCouldServeIt(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, nil, "a", "b")
	c := w.Join(0, "realm1")
	other := w.Join(0, "realm1")
	other.Must("[65,", `[64,1,{},"p.other"]`)
	w.Latency = 200 * time.Millisecond
	w.Advance(10 * time.Second)

	c.Send([]byte(`[64,1,{"match":"prefix"},"p."]`))
	c.Send([]byte(`[48,2,{},"p.other"]`))
	if got := other.Take(); !strings.HasPrefix(got, "[68,") {
		t.Errorf("the callee of another procedure got %q, want the invocation at once", got)
	}

	got := awaitResponse(c, `[48,3,{},"p.own"]`)
	if !strings.HasPrefix(got, "[65,") || !strings.Contains(got, "\n[68,") {
		t.Errorf("got %q, want REGISTERED and then the invocation", got)
	}
}

func TestPublicationDoesNotOvertakeARegistration(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, nil, "a", "b")
	service := w.Join(0, "realm1")
	caller := w.Join(0, "realm1")
	caller.Must("[33,", `[32,1,{},"ready"]`)
	w.Latency = 2 * time.Millisecond

	service.Send([]byte(`[64,1,{},"p"]`))
	service.Send([]byte(`[16,2,{},"ready"]`))
	for i := 0; i < 100 && len(caller.Received) == 0; i++ {
		w.Advance(time.Millisecond)
	}
	if got := caller.Take(); !strings.HasPrefix(got, "[36,") {
		t.Fatalf("the subscriber got %q, want the event", got)
	}

	if got := settled(w, caller, `[48,2,{},"p"]`); got != "" {
		t.Errorf("the call right after the event got %s, want it to reach the service", got)
	}
}

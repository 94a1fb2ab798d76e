package integration

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode/simtest"
)

// resumingPage is a client with a kept subscription to the topic "switch", and corrections.
type resumingPage struct {
	*simtest.Tenant
	world *valueWorld
	match string

	subscription string
	position     string // as JSON
	seen         []string
	version      uint64 // of its value
}

var (
	anyEventPattern   = regexp.MustCompile(`(?m)^\[36,(\d+),(\d+),(\{.*\}),\[("[^"]*").*$`)
	versionPattern    = regexp.MustCompile(`"_ver":(\d+)`)
	subscribedPattern = regexp.MustCompile(`\[33,2,(\d+)\]`)
)

func (w *valueWorld) newResumingPage(node int, match string) *resumingPage {
	p := &resumingPage{world: w, match: match, position: "null"}
	p.resume(node)
	p.take()
	return p
}

func (p *resumingPage) resume(node int) {
	w := p.world
	p.Tenant = w.Join(node, "realm1")
	p.Send([]byte(`[32,1,{"x_keep":true},"kleeblatt.session.on_position"]`))
	p.Send(fmt.Appendf(nil, `[32,2,{"x_keep":true,"x_corrections":true,"match":%q},"switch"]`, p.match))
	w.Advance(3 * time.Second)
	p.subscription = subscribedPattern.FindStringSubmatch(p.Take())[1]

	p.Send(fmt.Appendf(nil, `[48,3,{},"kleeblatt.session.resume",[%s,[%s],[%s]]]`,
		p.position, strings.Join(p.seen, ","), p.subscription))
	w.Advance(5 * time.Second)

	p.Send(fmt.Appendf(nil, `[32,5,{"get_retained":true,"match":%q},"switch"]`, p.match))
	w.Advance(time.Second)
}

// take tracks the position and the version as a client does, and returns the events of the
// subscription that a handler would get.
func (p *resumingPage) take() string {
	var events []string
	for _, m := range anyEventPattern.FindAllStringSubmatch(p.Take(), -1) {
		if m[1] != p.subscription {
			p.position = m[4]
			p.seen = nil
			continue
		}

		isRetained := strings.Contains(m[3], `"retained":true`)
		version, _ := strconv.ParseUint(versionPattern.FindStringSubmatch(m[3])[1], 10, 64)
		if isRetained && !strings.Contains(m[3], "x_correction") && version <= p.version {
			continue
		}

		p.version = version
		events = append(events, m[0])
		if !isRetained {
			p.seen = append(p.seen, fmt.Sprintf("[%s,%s]", m[1], m[2]))
		}
	}
	return strings.Join(events, "\n")
}

// forcePosition makes the router send a position, which it does for each new kept subscription.
func (p *resumingPage) forcePosition() {
	p.Send([]byte(`[32,4,{"x_keep":true},"other"]`))
	p.world.Advance(50 * time.Millisecond)
}

func (w *valueWorld) publish(publisher *simtest.Tenant, value string) {
	publisher.Send(fmt.Appendf(nil, `[16,9,{"retain":true},"switch",[%q]]`, value))
	w.Advance(20 * time.Millisecond)
}

// raceUntilDelivered gives the subscribers of node b "won" and then "lost", but no correction yet.
func (w *valueWorld) raceUntilDelivered() {
	w.Hold("a", "b")
	w.publish(w.backends[0], "lost")
	w.publish(w.backends[1], "won")
	w.Release("a", "b")
	w.Advance(20 * time.Millisecond)
}

func TestResumedSubscriberEndsWithTheRetainedValue(t *testing.T) {
	t.Parallel()

	// The page starts on node b. A digit resumes it on the node with that index.
	for steps, want := range map[string]string{
		"race 0":               "won lost won*",
		"race 1":               "won lost won*",
		"race position 0":      "won lost won*",
		"race position 1":      "won lost won*",
		"race wait 0":          "won lost won*",
		"race 0 1":             "won lost won*",
		"race position wait 0": "won lost won*",
		"race position a 0":    "won lost a",
		"a b 0":                "a b",
		"b a 0":                "b a",
		"a position b 0":       "a b",
		"a b position 0":       "a b",
		"a own wait 0":         "a own*",
	} {
		for _, match := range []string{"exact", "prefix"} {
			t.Run(steps+" "+match, func(t *testing.T) {
				w := newValueWorld(t, `{}`)
				page := w.newResumingPage(1, match)

				var got []string
				for step := range strings.FieldsSeq(steps) {
					switch step {
					case "race":
						w.raceUntilDelivered()
					case "a", "b":
						w.publish(w.backends[step[0]-'a'], step)
					case "own":
						w.publish(page.Tenant, step)
					case "position":
						page.forcePosition()
					case "wait":
						w.Advance(time.Second)
					default:
						page.Leave()
						page.resume(int(step[0] - '0'))
					}
					got = append(got, page.take())
				}

				w.Advance(time.Minute)
				w.expectValues(strings.Join(append(got, page.take()), "\n"), want)
			})
		}
	}
}

// The versions show that the page's value has lost, so the node that it came from is not needed.
func TestResumedSubscriberGetsTheWinnerWithoutTheNodeOfItsValue(t *testing.T) {
	t.Parallel()
	w := newValueWorld(t, `{}`)
	page := w.newResumingPage(1, "exact")
	w.raceUntilDelivered()
	page.forcePosition()
	w.expectValues(page.take(), "won lost")

	page.Leave()
	w.SetPartitioned(w.Nodes[0], true)
	page.resume(1)
	w.Advance(15 * time.Second)
	w.expectValues(page.take(), "won*")

	w.SetPartitioned(w.Nodes[0], false)
	w.Advance(time.Minute)
	w.expectValues(page.take(), "")
}

// The page has had the winning value when it resumes on a node that is cut off, and gets that
// node's value. The event that it has already seen arrives there last.
func TestValueOfAnEarlierSessionDoesNotHideACorrection(t *testing.T) {
	t.Parallel()
	w := newValueWorld(t, `{}`)
	page := w.newResumingPage(0, "exact")
	w.Hold("a", "b")
	w.Hold("b", "a")
	w.publish(w.backends[1], "lost")
	w.publish(w.backends[0], "won")
	w.expectValues(page.take(), "won")

	page.Leave()
	page.resume(1)
	w.expectValues(page.take(), "lost")

	w.Release("a", "b")
	w.Release("b", "a")
	w.Advance(time.Minute)
	w.expectValues(page.take(), "won*")
}

//go:build linux

package releases

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// movingPage is a subscriber of com.short that takes its position from one session to the next.
type movingPage struct {
	*e2e.RawPeer
	subscription  float64
	position      any
	sincePosition [][2]uint64 // the subscription and publication ids of the events that have followed the position
	shown         []string
	allowedGaps   []string // the reasons of the gap notices that are no error
	acceptsParts  bool     // the page announces x_position_parts
}

// receive reads one message, and records it if it is an event or a position.
func (p *movingPage) receive() (message []any) {
	p.T.Helper()
	_, size, err := p.Header()
	if err == nil {
		err = json.NewDecoder(io.LimitReader(p.In, int64(size))).Decode(&message)
	}
	if err != nil || message[0] == float64(wamp.Error) {
		p.T.Fatalf("after the events %q: %v, %v", p.shown, message, err)
	}
	if message[0] != float64(wamp.Event) {
		return message
	}
	args := message[4].([]any)
	if message[1] == p.subscription {
		p.shown = append(p.shown, args[0].(string))
		p.sincePosition = append(p.sincePosition, [2]uint64{uint64(p.subscription), uint64(message[2].(float64))})
		return message
	}
	text := args[0].(string)
	if text[0] == '.' || text[0] == '~' {
		base, _, _ := strings.Cut(p.position.(string), ".")
		text = base + text
	}
	p.position = text
	p.sincePosition = [][2]uint64{}
	for _, gap := range args[1].([]any) {
		if reason := gap.(map[string]any)["reason"].(string); !slices.Contains(p.allowedGaps, reason) {
			p.T.Errorf("a gap notice after the events %q: %v", p.shown, gap)
		}
	}
	return message
}

func (p *movingPage) request(format string, args ...any) []any {
	p.T.Helper()
	p.LastID++
	p.Send(fmt.Appendf(nil, format, append([]any{p.LastID}, args...)...))
	for {
		if message := p.receive(); message[0] != float64(wamp.Event) {
			return message
		}
	}
}

func (p *movingPage) resumeOn(n *e2e.Node) {
	p.RawPeer = e2e.DialRaw(n.T, n.Client, e2e.Protocol{Serializer: wamp.JSON}, 0)
	p.Send(fmt.Appendf(nil, `[1,"realm1",{"roles":{"subscriber":{"features":{%q:%t}},"caller":{}}}]`,
		wamp.OptionPositionParts, p.acceptsParts))
	p.Expect(wamp.Welcome)

	p.request(`[32,%d,{"x_keep":true},"kleeblatt.session.on_position"]`)
	p.subscription = p.request(`[32,%d,{"x_keep":true},"com.short"]`)[2].(float64)
	args, _ := json.Marshal([]any{p.position, p.sincePosition, []uint64{uint64(p.subscription)}})
	p.request(`[48,%d,{},"kleeblatt.session.resume",%s]`, args)
}

// openPage returns a page that has begun with a call of last, so that its positions have floors.
func openPage(n *e2e.Node) *movingPage {
	page := &movingPage{sincePosition: [][2]uint64{}}
	page.resumeOn(n)
	page.request(`[48,%d,{},"kleeblatt.session.last",[%.0f,2]]`, page.subscription)
	for page.position == nil {
		page.receive()
	}

	page.shown = nil
	return page
}

// TestReleasePositionsStayValid resumes a page after its node has been upgraded. Only the last
// release's positions must stay valid.
func TestReleasePositionsStayValid(t *testing.T) {
	e2e.EachReleaseSince(t, e2e.LastRelease.Version, func(t *testing.T, r e2e.Release) {
		c := newDurableNode(t)
		n := c.Nodes[0]
		var saved struct {
			Receipt       string
			Position      any
			SincePosition [][2]uint64
		}
		upgradeFrom(c, r, "position", &saved, func() {
			saved.Receipt = publishOnceThrough(n, 1, "")
			page := openPage(n)
			page.Conn.Close()
			saved.Position = page.position
			saved.SincePosition = page.sincePosition
		})

		page := &movingPage{position: saved.Position, sincePosition: saved.SincePosition}
		page.allowedGaps = []string{"evicted", "unreachable"} // the replay buffers have ended with the node
		page.resumeOn(n)
		publishOnceThrough(n, 2, saved.Receipt)
		for len(page.shown) == 0 {
			page.receive()
		}

		if want := []string{"2"}; !slices.Equal(page.shown, want) {
			t.Errorf("after the upgrade, the page shows %q, want %q", page.shown, want)
		}
	})
}

// TestReleaseSharesPositions moves a page between this version and the last release. Both publish
// while the page is away.
func TestReleaseSharesPositions(t *testing.T) {
	t.Parallel()
	c := e2e.NewCluster(t, 2, "--config", testutil.TempFile(t, "node.yaml", retriesConfig))
	c.Nodes[1].Program = e2e.LastRelease.Program
	for _, n := range c.Nodes {
		n.Start()
	}
	c.AwaitMesh()
	receipt := publishOnceThrough(c.Nodes[0], 1, "")
	page := openPage(c.Nodes[0])

	var want []string
	publishOnEachNode := func() {
		for _, n := range c.Nodes {
			number := 2 + len(want)
			receipt = publishOnceThrough(n, number, receipt)
			want = append(want, strconv.Itoa(number))
		}
	}
	for move := 1; move <= 4; move++ {
		page.Conn.Close()
		publishOnEachNode()
		earlierPosition := page.position
		page.resumeOn(c.Nodes[move%2])
		publishOnEachNode()
		for len(page.shown) < len(want) || page.position == earlierPosition {
			page.receive()
		}
		if !slices.Equal(page.shown, want) {
			t.Fatalf("after move %d, the page shows %q, want %q", move, page.shown, want)
		}
	}
}

// TestReleaseResumesPagesAfterARollback begins a rollback while two pages are absent, of which one
// has a position in parts.
func TestReleaseResumesPagesAfterARollback(t *testing.T) {
	t.Parallel()
	c := e2e.NewCluster(t, 2, "--config", testutil.TempFile(t, "node.yaml", retriesConfig))
	current, previous := c.Nodes[0], c.Nodes[1]
	previous.Program = e2e.LastRelease.Program
	current.Start()
	c.AwaitMesh()

	page := &movingPage{acceptsParts: true}
	page.resumeOn(current)
	publisher := e2e.JoinRealm(t, current, "realm1")
	publish := func(writer int, text string) {
		exchange(publisher, `[16,%d,{"acknowledge":true,"x_once":["writer%d",1]},"com.short",[%q]]`, writer, text)
	}
	for writer := range 20 {
		publish(writer, "message")
	}
	page.Conn.Close()
	page.resumeOn(current)
	page.Conn.Close()
	if !strings.Contains(page.position.(string), ".") {
		t.Fatalf("the position %q has no base", page.position)
	}
	pageWithoutParts := openPage(current)
	pageWithoutParts.Conn.Close()

	previous.Start()
	c.AwaitMesh()
	page.shown = nil
	publish(20, "missed")

	for _, p := range []*movingPage{page, pageWithoutParts} {
		p.resumeOn(previous)
		for len(p.shown) == 0 {
			p.receive()
		}
		if want := []string{"missed"}; !slices.Equal(p.shown, want) {
			t.Errorf("on the last release, a page (in parts: %t) shows %q, want %q", p.acceptsParts, p.shown, want)
		}
	}
}

// TestReleaseSharesALargeRoom moves a page of a room with 1,000 writers to the last release, which
// must accept its position and deliver this version's volatile events.
func TestReleaseSharesALargeRoom(t *testing.T) {
	t.Parallel()
	const writers = 1000
	c := e2e.NewCluster(t, 2, "--config", testutil.TempFile(t, "node.yaml", retriesConfig))
	c.Nodes[1].Program = e2e.LastRelease.Program
	for _, n := range c.Nodes {
		n.Start()
	}
	c.AwaitMesh()

	page := openPage(c.Nodes[0])
	publisher := e2e.JoinRealm(t, c.Nodes[0], "realm1")
	publish := func(option, text string) {
		exchange(publisher, `[16,%d,{"acknowledge":true,%s},"com.short",[%q]]`, option, text)
	}

	// A round trip per writer could outlast the connections' deadline on a busy machine.
	for i := range writers {
		publisher.LastID++
		publisher.Send(fmt.Appendf(nil, `[16,%d,{"acknowledge":true,"x_once":["writer%d",1]},"com.short",["message"]]`,
			publisher.LastID, i))
	}
	for range writers {
		awaitResponse(publisher, "PUBLISH")
	}
	for len(page.shown) < writers {
		page.receive()
	}

	page.Conn.Close()
	page.resumeOn(c.Nodes[0]) // for a position with all writers
	page.Conn.Close()
	t.Logf("the position has %d bytes", len(page.position.(string)))

	publish(`"x_volatile":true`, "missed cursor")
	page.resumeOn(c.Nodes[1])
	publish(fmt.Sprintf(`"x_once":["writer%d",1]`, writers-1), "retry")
	publish(`"x_volatile":true`, "live cursor")
	for len(page.shown) == writers {
		page.receive()
	}

	if got, want := page.shown[writers:], []string{"live cursor"}; !slices.Equal(got, want) {
		t.Errorf("on the last release, the page shows %q, want %q", got, want)
	}
}

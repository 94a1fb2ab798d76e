//go:build linux

package releases

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// These tests check that this version reads the receipts of the releases, and their stored records
// of dropped events.

const retriesConfig = `
limits: {history_bytes: 1MiB}
history:
  - realm1,com.short,per_topic=2
  - realm1,com.room.,match=prefix,per_topic=2
`

// exchange sends a request in JSON, whose first argument is its id, and returns the decoded
// response.
func exchange(p *e2e.RawPeer, format string, args ...any) []any {
	p.T.Helper()
	p.LastID++
	p.Send(fmt.Appendf(nil, format, append([]any{p.LastID}, args...)...))
	return awaitResponse(p, format)
}

// awaitResponse returns the next message that is not an event.
func awaitResponse(p *e2e.RawPeer, request string) (response []any) {
	p.T.Helper()
	for len(response) == 0 || response[0] == float64(wamp.Event) {
		_, size, err := p.Header()
		if err == nil {
			err = json.NewDecoder(io.LimitReader(p.In, int64(size))).Decode(&response)
		}
		if err != nil || response[0] == float64(wamp.Error) {
			p.T.Fatalf("the request %s got the response %v (error %v), want success", request, response, err)
		}
	}
	return response
}

// publishOnceThrough publishes number n of an x_once stream to com.short in a new session, and
// returns its receipt.
func publishOnceThrough(p *e2e.Node, n int, after string) (receipt string) {
	p.T.Helper()
	c := e2e.JoinRealm(p.T, p, "realm1")
	options := ""
	defer c.Conn.Close()
	if after != "" {
		options = fmt.Sprintf(`,"x_after":%q`, after)
	}
	published := exchange(c, `[16,%d,{"acknowledge":true,"x_once":["stream",%d]%s},"com.short",["%[2]d"]]`, n, options)
	return published[3].(map[string]any)[wamp.DetailReceipt].(string)
}

// expectHistory checks the events of a topic, and the reason of the read's notice, which is nil if
// it has none.
func expectHistory(p *e2e.Node, when, topic string, reason any, want ...string) {
	p.T.Helper()
	c := e2e.JoinRealm(p.T, p, "realm1")
	defer c.Conn.Close()
	result := exchange(c, `[48,%d,{},%q,[%.0f]]`, wamp.ProcedureGetEvents, exchange(c, `[32,%d,{},%q]`, topic)[2])
	var got []string
	if len(result) > 3 {
		for _, e := range result[3].([]any) {
			got = append(got, e.(map[string]any)["args"].([]any)[0].(string))
		}
	}
	if details := result[2].(map[string]any); !slices.Equal(got, want) || details["reason"] != reason ||
		(reason == nil && details["complete"] == false) {
		p.T.Errorf("%s: %s returns %q of %s with the details %v, want %q", when, p.Name, got, topic, details, want)
	}
}

// TestReleaseReceiptsStayValid continues a publisher's sequence after its node has been upgraded.
// The store also has the record of the sequence's first event, which the history has dropped.
func TestReleaseReceiptsStayValid(t *testing.T) {
	e2e.EachReleaseSince(t, "0.3", func(t *testing.T, r e2e.Release) {
		c := newDurableNode(t)
		p := c.Nodes[0]
		var receipt string
		upgradeFrom(c, r, "receipt", &receipt, func() {
			for n := 1; n <= 3; n++ {
				receipt = publishOnceThrough(p, n, receipt)
			}
		})
		expectHistory(p, "after the upgrade", "com.short", nil, "2", "3")

		publishOnceThrough(p, 4, receipt)
		expectHistory(p, "after the next publication", "com.short", nil, "3", "4")
	})
}

// newDurableNode returns a single node with retriesConfig that has not been started yet.
func newDurableNode(t *testing.T) *e2e.Cluster {
	return e2e.NewCluster(t, 1, "--realm", e2e.DurableRealm,
		"--config", testutil.TempFile(t, "node.yaml", retriesConfig))
}

// TestReleaseAcceptsReceipts moves a publisher between this version and the last release.
func TestReleaseAcceptsReceipts(t *testing.T) {
	t.Parallel()
	c := e2e.NewCluster(t, 2, "--config", testutil.TempFile(t, "node.yaml", retriesConfig))
	c.Nodes[1].Program = e2e.LastRelease.Program
	for _, p := range c.Nodes {
		p.Start()
	}
	c.AwaitMesh()
	receipt := ""
	for n := range 4 {
		receipt = publishOnceThrough(c.Nodes[n%2], n+1, receipt)
	}
	for _, p := range c.Nodes {
		expectHistory(p, "after four failovers", "com.short", nil, "3", "4")
	}
}

func TestReleaseSharesStoredRetryMarks(t *testing.T) {
	t.Parallel()
	c := newDurableNode(t)
	c.StartAllWith(e2e.Build)
	p := c.Nodes[0]
	for n := 1; n <= 3; n++ {
		publishOnceThrough(p, n, "")
	}
	publisher := e2e.JoinRealm(t, p, "realm1")
	for room := range 600 {
		exchange(publisher, `[16,%d,{"acknowledge":true},"com.room.%d",[%q]]`, room, strings.Repeat("x", 1200))
	}
	publisher.Conn.Close()
	c.RestartAllWith(e2e.Build)
	expectHistory(p, "after a restart", "com.room.0", "evicted")

	c.RestartAllWith(e2e.LastRelease.Program)
	publishOnceThrough(p, 1, "")
	expectHistory(p, "the release with this version's marks", "com.short", nil, "2", "3")
	publishOnceThrough(p, 4, "")

	c.RestartAllWith(e2e.Build)
	expectHistory(p, "with the marks of the release", "com.short", nil, "3", "4")
	publishOnceThrough(p, 5, "")
	c.RestartAllWith(e2e.Build)
	publishOnceThrough(p, 2, "")
	expectHistory(p, "after a late retry", "com.short", nil, "4", "5")
}

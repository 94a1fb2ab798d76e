//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// These tests check that a release and this version read each other's receipts, and each other's stored records of
// dropped events.

const retriesConfig = `
limits: {history_bytes: 1MiB}
history:
  - realm1,com.short,per_topic=2
  - realm1,com.room.,match=prefix,per_topic=2
`

// exchange sends a request in JSON, whose first argument is its id, and returns the decoded response.
func (p *rawPeer) exchange(format string, args ...any) (response []any) {
	p.t.Helper()
	p.request++
	p.send(fmt.Appendf(nil, format, append([]any{p.request}, args...)...))
	for len(response) == 0 || response[0] == float64(wamp.Event) {
		_, size, err := p.header()
		if err == nil {
			err = json.NewDecoder(io.LimitReader(p.in, int64(size))).Decode(&response)
		}
		if err != nil || response[0] == float64(wamp.Error) {
			p.t.Fatalf("%s: %v, %v", format, response, err)
		}
	}
	return response
}

// publishOnceThrough publishes number n of an x_once stream to com.short in a new session, and returns its receipt.
func publishOnceThrough(p *proc, n int, after string) (receipt string) {
	p.t.Helper()
	c, options := joinRealm(p.t, p, "realm1"), ""
	defer c.conn.Close()
	if after != "" {
		options = fmt.Sprintf(`,"x_after":%q`, after)
	}
	published := c.exchange(`[16,%d,{"acknowledge":true,"x_once":["stream",%d]%s},"com.short",["%[2]d"]]`, n, options)
	return published[3].(map[string]any)[wamp.DetailReceipt].(string)
}

// expectHistory checks the events of a topic, and the reason of the read's notice, which is nil if it has none.
func (p *proc) expectHistory(when, topic string, reason any, want ...string) {
	p.t.Helper()
	c := joinRealm(p.t, p, "realm1")
	defer c.conn.Close()
	result := c.exchange(`[48,%d,{},%q,[%.0f]]`, wamp.ProcedureGetEvents, c.exchange(`[32,%d,{},%q]`, topic)[2])
	var got []string
	if len(result) > 3 {
		for _, e := range result[3].([]any) {
			got = append(got, e.(map[string]any)["args"].([]any)[0].(string))
		}
	}
	if details := result[2].(map[string]any); !slices.Equal(got, want) || details["reason"] != reason || reason == nil && details["complete"] == false {
		p.t.Errorf("%s: %s returns %q of %s with the details %v, want %q", when, p.name, got, topic, details, want)
	}
}

func TestReleaseAcceptsReceipts(t *testing.T) { eachReleaseSince(t, "0.3", acceptsReceipts) }

func acceptsReceipts(t *testing.T, r release) {
	c := newCluster(t, 2, "--config", testutil.TempFile(t, "node.yaml", retriesConfig))
	c.nodes[1].program = r.program
	for _, p := range c.nodes {
		p.start()
	}
	c.awaitMesh()
	receipt := ""
	for n := range 4 {
		receipt = publishOnceThrough(c.nodes[n%2], n+1, receipt)
	}
	for _, p := range c.nodes {
		p.expectHistory("after four failovers", "com.short", nil, "3", "4")
	}
}

func TestReleaseSharesStoredRetryMarks(t *testing.T) {
	eachReleaseSince(t, "0.4", sharesStoredRetryMarks)
}

func sharesStoredRetryMarks(t *testing.T, r release) {
	c := newCluster(t, 1, "--realm", durableRealm, "--config", testutil.TempFile(t, "node.yaml", retriesConfig))
	p := c.nodes[0]
	restart := func(program func() (string, error)) {
		p.stop()
		p.program = program
		p.start()
		c.awaitMesh()
	}
	p.start()
	c.awaitMesh()
	for n := 1; n <= 3; n++ {
		publishOnceThrough(p, n, "")
	}
	publisher := joinRealm(t, p, "realm1")
	for room := range 600 {
		publisher.exchange(`[16,%d,{"acknowledge":true},"com.room.%d",[%q]]`, room, strings.Repeat("x", 1200))
	}
	publisher.conn.Close()
	restart(build)
	p.expectHistory("after a restart", "com.room.0", "evicted")

	restart(r.program)
	publishOnceThrough(p, 1, "")
	p.expectHistory("the release with this version's marks", "com.short", nil, "2", "3")
	publishOnceThrough(p, 4, "")

	restart(build)
	p.expectHistory("with the marks of the release", "com.short", nil, "3", "4")
	publishOnceThrough(p, 5, "")
	restart(build)
	publishOnceThrough(p, 2, "")
	p.expectHistory("after a late retry", "com.short", nil, "4", "5")
}

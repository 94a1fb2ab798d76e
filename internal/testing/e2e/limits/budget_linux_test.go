package limits

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

// sendBatch sends n requests, each with a new request id in place of every %[1]d, and returns how
// many the limit refused.
func sendBatch(p *e2e.RawPeer, n int, limit, format string) (refused int) {
	p.T.Helper()
	for range n {
		p.LastID++
		p.Send(fmt.Appendf(nil, format, p.LastID))
	}
	for range n {
		m, err := p.Next()
		if err != nil {
			p.T.Fatal(err)
		}
		if m.Type == wamp.Error {
			refused++
			if limit == "" || !strings.Contains(string(m.Payload.Raw), limit) {
				p.T.Fatalf("the request %.60s was refused with %s %s, want no refusal except by the limit %q",
					format, m.URI, m.Payload.Raw, limit)
			}
		}
	}
	return refused
}

// Node memory stays below its limit while one client exhausts the quotas of realm after realm and
// keeps its sessions open.
func TestProcessBudgets(t *testing.T) {
	const memoryLimit, realms, batch = 256, 36, 150 // MiB; requests
	t.Parallel()
	c := e2e.NewCluster(t, 3, "--realm", e2e.MemoryRealm, "--realm", "tenant.*,durable=no")
	for _, p := range c.Nodes {
		p.Prefix = []string{"env", fmt.Sprintf("GOMEMLIMIT=%dMiB", memoryLimit)}
		p.Start()
	}
	c.AwaitMesh()
	long := strings.Repeat("x", 900)
	large := strings.Repeat("x", 27_000)
	var refusedRetains, refusedEntries int
	for i := range realms {
		realm := fmt.Sprint("tenant.", i)
		if i == 0 {
			realm = "realm1"
		}
		hog := e2e.JoinRealm(t, c.Nodes[i%3], realm)
		if sendBatch(hog, 1, "limits.tables_total", `[32,%d,{"x_keep":true},"busy"]`) == 0 {
			sendBatch(hog, batch/3, "", `[16,%d,{"acknowledge":true},"busy",["`+large+`"]]`)
		}
		refusedRetains += sendBatch(hog, batch/3,
			"limits.retained_total", `[16,%[1]d,{"acknowledge":true,"x_retain_required":true},"t.%[1]d",["`+large+`"]]`)
		sendBatch(hog, batch/3, "", `[16,%[1]d,{"acknowledge":true,"retain":true},"t.%[1]d",["`+large+`"]]`)
		for _, request := range []string{
			`[32,%[1]d,{},"%[1]d.`, `[64,%[1]d,{},"%[1]d.`, `[32,%[1]d,{"x_keep":true},"%[1]d.`,
		} {
			refusedEntries += sendBatch(hog, batch, "limits.tables_total", request+long+`"]`)
		}
	}
	t.Logf("refused: %d retained events, %d subscriptions and registrations", refusedRetains, refusedEntries)
	for _, p := range c.Nodes {
		for _, realm := range []string{"realm1", "tenant.new"} {
			other := e2e.JoinRealm(t, p, realm)
			sendBatch(other, 5, "", `[32,%[1]d,{},"com.example.topic%[1]d"]`)
			sendBatch(other, 5, "", `[64,%[1]d,{},"com.example.`+p.Name+`.procedure%[1]d"]`)
			sendBatch(other, 1, "", `[16,%d,{"acknowledge":true,"x_retain_required":true},"com.example.price",[7]]`)
		}
		for _, alarm := range []string{
			"has been reached: limits.tables_total", "has been reached: limits.retained_total",
			"has been reached: limits.kept_bytes",
			"% of limits.tables_total (42.7 MiB)", "% of limits.retained_total (32.0 MiB)",
		} {
			e2e.Eventually(t, p.Name+" reports "+alarm, func() bool { return p.Shows("/alarms", alarm) })
		}
		peak := p.PeakMemory()
		t.Logf("%s: peak resident memory %d MiB of %d; other clients join, subscribe, register and retain",
			p.Name, peak, memoryLimit)
		if peak >= memoryLimit {
			t.Errorf("%s has exceeded its memory limit", p.Name)
		}
	}
}

package main

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/wamp"
)

func joinRealm(t *testing.T, p *proc, realm string) *rawPeer {
	c := dialRaw(t, p.client, speech{ser: wamp.JSON}, 0)
	c.send(fmt.Appendf(nil, `[1,%q,{"roles":{"publisher":{},"subscriber":{},"caller":{},"callee":{}}}]`, realm))
	c.expect(wamp.Welcome)
	return c
}

// batch sends n requests, each with a new request id in place of every %[1]d, and returns how many the limit refused.
func (p *rawPeer) batch(n int, limit, format string) (refused int) {
	p.t.Helper()
	for range n {
		p.request++
		p.send(fmt.Appendf(nil, format, p.request))
	}
	for range n {
		m, err := p.next()
		if err != nil {
			p.t.Fatal(err)
		}
		if m.Type == wamp.Error {
			refused++
			if limit == "" || !strings.Contains(string(m.Payload.Raw), limit) {
				p.t.Fatalf("%.60s: %s %s", format, m.URI, m.Payload.Raw)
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
	c := newCluster(t, 3, "--realm", "realm1", "--realm", "tenant.*")
	for _, p := range c.nodes {
		p.within = []string{"env", fmt.Sprintf("GOMEMLIMIT=%dMiB", memoryLimit)}
		p.start()
	}
	c.awaitMesh()
	long, large := strings.Repeat("x", 900), strings.Repeat("x", 27_000)
	var refusedRetains, refusedEntries int
	for i := range realms {
		realm := fmt.Sprint("tenant.", i)
		if i == 0 {
			realm = "realm1"
		}
		hog := joinRealm(t, c.nodes[i%3], realm)
		if hog.batch(1, "limits.tables_total", `[32,%d,{"x_keep":true},"busy"]`) == 0 {
			hog.batch(batch/3, "", `[16,%d,{"acknowledge":true},"busy",["`+large+`"]]`)
		}
		refusedRetains += hog.batch(batch/3, "limits.retained_total", `[16,%[1]d,{"acknowledge":true,"x_retain_required":true},"t.%[1]d",["`+large+`"]]`)
		hog.batch(batch/3, "", `[16,%[1]d,{"acknowledge":true,"retain":true},"t.%[1]d",["`+large+`"]]`)
		for _, request := range []string{`[32,%[1]d,{},"%[1]d.`, `[64,%[1]d,{},"%[1]d.`, `[32,%[1]d,{"x_keep":true},"%[1]d.`} {
			refusedEntries += hog.batch(batch, "limits.tables_total", request+long+`"]`)
		}
	}
	t.Logf("refused: %d retained events, %d subscriptions and registrations", refusedRetains, refusedEntries)
	for _, p := range c.nodes {
		for _, realm := range []string{"realm1", "tenant.new"} {
			other := joinRealm(t, p, realm)
			other.batch(5, "", `[32,%[1]d,{},"com.example.topic%[1]d"]`)
			other.batch(5, "", `[64,%[1]d,{},"com.example.`+p.name+`.procedure%[1]d"]`)
			other.batch(1, "", `[16,%d,{"acknowledge":true,"x_retain_required":true},"com.example.price",[7]]`)
		}
		for _, alarm := range []string{
			"has been reached: limits.tables_total", "has been reached: limits.retained_total", "has been reached: limits.kept_bytes",
			"% of limits.tables_total (42.7 MiB)", "% of limits.retained_total (32.0 MiB)",
		} {
			eventually(t, p.name+" reports "+alarm, func() bool { return p.tells("/alarms", alarm) })
		}
		peak := p.peakMemory()
		if t.Logf("%s: peak resident memory %d MiB of %d; other clients join, subscribe, register and retain", p.name, peak, memoryLimit); peak >= memoryLimit {
			t.Errorf("%s has exceeded its memory limit", p.name)
		}
	}
}

// peakMemory returns the highest resident memory in MiB.
func (p *proc) peakMemory() int { return p.memory(procfs.PeakMemory) >> 20 }

//go:build unix

package releases

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

func TestReleaseSharesTheStore(t *testing.T) { e2e.EachReleaseSince(t, "0.3", sharesStore) }

func sharesStore(t *testing.T, r e2e.Release) {
	c := e2e.NewCluster(t, 1, "--realm", e2e.DurableRealm)
	p := c.Nodes[0]
	var topics []string
	for i, program := range []func() (string, error){r.Program, e2e.Build, r.Program} {
		p.Program = program
		p.Start()
		c.AwaitMesh()
		session := e2e.Connect(t, client.Config{NoReconnect: true}, p.WS())
		list, err := e2e.Call(t, session, wamp.ProcedureRetainedList)
		for _, topic := range topics {
			if !strings.Contains(list, topic) {
				t.Errorf("run %d lacks %s: %s, %v", i, topic, list, err)
			}
		}
		topics = append(topics, fmt.Sprint("com.run", i))
		e2e.RetainFor(t, session, topics[i], 0)
		p.Stop()
	}
}

func TestReleaseLeavesTheStoreAlone(t *testing.T) {
	t.Parallel()
	c := e2e.NewCluster(t, 1)
	p := c.Nodes[0]
	withoutStore := e2e.ReleaseOf("0.2").Program
	common := p.Flags
	run := func(program func() (string, error), realm string) *client.Client {
		p.Program = program
		p.Flags = append(common[:len(common):len(common)], "--realm", realm)
		p.Start()
		c.AwaitMesh()
		return e2e.Connect(t, client.Config{NoReconnect: true}, p.WS())
	}
	e2e.RetainFor(t, run(e2e.Build, e2e.DurableRealm), "com.stored", 0)
	p.Stop()
	e2e.RetainFor(t, run(withoutStore, "realm1"), "com.volatile", 0)
	p.Stop()
	warns := func(text string) {
		t.Helper()
		if !strings.Contains(p.Log.String(), text) {
			t.Errorf("the log lacks %q", text)
		}
	}
	run(e2e.Build, e2e.DurableRealm)
	p.Stop()
	warns("the store may have missed changes")
	run(e2e.Build, e2e.DurableRealm)
	p.Stop()
	if strings.Contains(p.Log.String(), "missed changes") {
		t.Error("an ordinary restart warns")
	}
	run(withoutStore, "realm1")
	p.Stop()
	run(e2e.Build, e2e.MemoryRealm)
	p.Stop()
	warns("the store is neither loaded nor updated")
	list, err := e2e.Call(t, run(e2e.Build, e2e.DurableRealm), wamp.ProcedureRetainedList)
	if err != nil || !strings.Contains(list, "com.stored") || strings.Contains(list, "com.volatile") ||
		p.Metric("kleeblatt_store_set_aside_total", "") != 0 {
		t.Errorf("the retained events are %s, %v", list, err)
	}
	p.Stop()
	warns("the store may have missed changes")
}

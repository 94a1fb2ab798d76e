package app

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/nodetest"
)

// startNode starts a node with the workload's settings, after replacing pairs of strings in them.
func startNode(t *testing.T, replacements ...string) *Generator {
	cfg := Config{Secret: strings.Repeat("s", 32), Pages: 12, IdleTime: time.Millisecond}
	file := filepath.Join(t.TempDir(), "node.yaml")
	if err := os.WriteFile(file, []byte(strings.NewReplacer(replacements...).Replace(cfg.ServerSettings())),
		0o600); err != nil {
		t.Fatal(err)
	}
	cfg.URLs = nodetest.Start(t, "--config", file,
		"--listen", "ws://127.0.0.1:0/ws", "--admin", "off", "--gossip", "off").URLs()
	g := New(cfg)
	t.Cleanup(g.Close)
	return g
}

func TestAllStepsRunAgainstANode(t *testing.T) {
	g := startNode(t)
	for _, step := range []Step{
		LoadPages, CheckPages, PostEvents, PostArrays, FillHistories, JoinRooms, SendMessages, ClosePages,
		JoinCrowd, ChatInCrowd, OpenIdlePages, StayIdle,
	} {
		report, err := g.Run(t.Context(), step)
		if err != nil || report.Operations == 0 {
			t.Fatalf("step %s reported %+v (error %v), want at least one operation", step, report, err)
		}
	}
}

func TestIdlePagesPingAndCountTheirTraffic(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux counts the packets")
	}
	g := startNode(t)
	if _, err := g.Run(t.Context(), LoadPages); err != nil {
		t.Fatal(err)
	}

	p := g.pages[0].(*kleeblattPage)
	before, _ := p.traffic()
	for range 30 {
		p.tick()
	}
	after, err := p.traffic()
	if err != nil || after.Packets <= before.Packets || after.Bytes <= before.Bytes {
		t.Errorf("%+v, then %+v, %v", before, after, err)
	}

	// The events follow the responses to the pings.
	if _, err := g.Run(t.Context(), CheckPages); err != nil {
		t.Error(err)
	}
}

func TestRefusalFailsTheStep(t *testing.T) {
	for _, step := range []Step{LoadPages, PostEvents, PostArrays} {
		g := startNode(t, "allow: publish", "allow: call", "uri: public.", "uri: other.")
		if _, err := g.Run(t.Context(), step); err == nil || !strings.Contains(err.Error(), "not_authorized") {
			t.Errorf("step %s without permission returned %v, want not_authorized", step, err)
		}
	}
}

func TestLedgerRejectsWrongDeliveries(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	due := event{ID: 1, Text: eventText}
	for want, received := range map[string][]event{
		"missing":    nil,
		"duplicate":  {due, due},
		"unexpected": {{ID: 2, Text: eventText}},
		"damaged":    {{ID: 1}},
	} {
		l := newLedger()
		l.expect(delivery{user: "u0", topic: inbox(0), event: due.ID})
		for _, e := range received {
			l.receiveEvent("u0", inbox(0), e)
		}
		if err := l.await(ended); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the ledger returned %v, want it to report the event as %s", err, want)
		}
	}
}

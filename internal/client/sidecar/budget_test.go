package sidecar

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/testutil"
)

const (
	testBudgetBytes = 1 << 20
	// maxUsedBytes allows for the messages that are on their way when a queue stops growing.
	maxUsedBytes = 4 * testBudgetBytes
)

var withTestBudget = Config{MemoryLimit: budgetDivisor * testBudgetBytes}

func (b *bench) usedBytes() int64 { return b.sidecar.budget.usedBytes.Load() }

func (b *bench) awaitBudget(what string, holds func(usedBytes int64) bool) {
	b.t.Helper()
	testutil.Eventually(b.t, patience, time.Millisecond, what, func() bool { return holds(b.usedBytes()) })
}

func TestStalledProgramsShareTheBudget(t *testing.T) {
	const count = 150
	b := startBench(t, "", withTestBudget)
	var programs []*peer
	for range 5 {
		p := b.program()
		p.request(`[32,1,{},"com.feed"]`, `[33,1,*]`)
		programs = append(programs, p)
	}

	// Only the first program reads.
	publisher, text := b.direct(), strings.Repeat("x", 50<<10)
	for i := range count {
		publisher.write(fmt.Appendf(nil, `[16,1,{},"com.feed",[%d,%q]]`, i, text))
		programs[0].expectNumber(i)
		if used := b.usedBytes(); used > maxUsedBytes {
			t.Fatalf("after %d events, the queues hold %d bytes, want at most %d", i, used, maxUsedBytes)
		}
	}
	b.awaitBudget("the budget is full", func(used int64) bool { return used >= testBudgetBytes })

	for _, p := range programs[1:] {
		for i := range count {
			p.expectNumber(i)
		}
	}
	b.awaitBudget("the budget is free", func(used int64) bool { return used < 1<<10 })
}

func TestPublishersShareTheBudgetInAnOutage(t *testing.T) {
	const count = 200
	b := startBench(t, "", withTestBudget)
	publisher, bystander, subscriber := b.program(), b.program(), b.direct()
	subscriber.request(`[32,1,{},"com.a"]`, `[33,1,*]`)
	reconnect := b.disconnect()

	go func() {
		text := strings.Repeat("x", 50<<10)
		for i := range count {
			publisher.write(fmt.Appendf(nil, `[16,1,{},"com.a",[%d,%q]]`, i, text))
		}
	}()
	b.awaitBudget("the budget is full", func(used int64) bool { return used >= testBudgetBytes })

	bystander.request(`[48,1,{"timeout":300},"com.p"]`, `[8,48,1,{},"wamp.error.timeout"*`)
	if used := b.usedBytes(); used > maxUsedBytes {
		t.Errorf("the queues hold %d bytes, want at most %d", used, maxUsedBytes)
	}

	reconnect()
	for i := range count {
		subscriber.expectNumber(i)
	}
}

// expectNumber reads an event whose first argument is n. Unlike expect, it is fast for a large one.
func (p *peer) expectNumber(n int) {
	p.t.Helper()
	if got, err := p.read(); !strings.Contains(got, fmt.Sprintf(",[%d,", n)) {
		p.t.Fatalf("got %.200s and the error %v, want the event %d", got, err, n)
	}
}

package node

import (
	"testing"

	"kleeblatt/internal/node/config"
)

func TestBudgetsFollowTheMemoryLimit(t *testing.T) {
	var l config.Limits
	for memory, want := range map[int64]memoryBudgets{
		0:         {1 << 30, 256 << 20, 64 << 20, 1 << 30, 256 << 20, 1 << 30, 128 << 20, 0},
		256 << 20: {256 << 20 / 6, 32 << 20, 16 << 20, 64 << 20, 16 << 20, 64 << 20, 64 << 20, 256 << 20},
		24 << 30:  {4 << 30, 3 << 30, 1536 << 20, 1 << 30, 256 << 20, 1 << 30, 128 << 20, 24 << 30},
	} {
		if got := newBudgets(&l, memory, 0); got != want {
			t.Errorf("with %d: %+v", memory, got)
		}
	}
	for outbox, links := range map[int64]int64{8 << 20: 8 << 20, 1 << 30: 64 << 20} {
		l.OutboxTotalBytes = outbox
		if got := newBudgets(&l, 256<<20, 0); got.outboxBytes != outbox || got.linkBytes != links {
			t.Errorf("with outbox_total %d: %+v", outbox, got)
		}
	}
	l.OutboxTotalBytes = 6
	l.TablesTotalBytes = 1
	l.RetainedTotalBytes = 2
	l.KeptBytes = 3
	l.LinkTotalBytes = 4
	l.HistoryBytes = 5
	l.InputTotalBytes = 7
	if got := newBudgets(&l, 256<<20, 0); got != (memoryBudgets{1, 2, 3, 4, 5, 6, 7, 256 << 20}) {
		t.Errorf("configured budgets became %+v", got)
	}
}

func TestBudgetsFollowTheMachineWithoutAMemoryLimit(t *testing.T) {
	var l config.Limits
	for machine, want := range map[int64]memoryBudgets{
		512 << 20: {1 << 30, 256 << 20, 64 << 20, 1 << 30, 256 << 20, 1 << 30, 128 << 20, 0},
		24 << 30:  {4 << 30, 256 << 20, 1536 << 20, 1 << 30, 256 << 20, 1 << 30, 128 << 20, 0},
	} {
		if got := newBudgets(&l, 0, machine); got != want {
			t.Errorf("with %d: %+v", machine, got)
		}
	}
	if got := newBudgets(&l, 256<<20, 24<<30); got != newBudgets(&l, 256<<20, 0) {
		t.Errorf("the machine overrides the memory limit: %+v", got)
	}
	l.TablesTotalBytes = 1 << 30
	l.KeptBytes = 64 << 20
	if got := newBudgets(&l, 0, 24<<30); got.tableBytes != 1<<30 || got.keptSubscriptionBytes != 64<<20 {
		t.Errorf("configured budgets became %+v", got)
	}
}

func TestHistoryHeadroomStopsAtAThirdOfTheMemoryLimit(t *testing.T) {
	for _, c := range []struct{ budget, memory, want int64 }{
		{100, 0, 100}, {100, 1600, 100}, {100, 450, 50}, {100, 200, 0},
	} {
		if got := historyHeadroomBytes(new(config.Limits), c.budget, c.memory); int64(got) != c.want {
			t.Errorf("%+v: the headroom is %d", c, got)
		}
	}
}

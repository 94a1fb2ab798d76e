package node

import (
	"testing"

	"kleeblatt/internal/config"
)

func TestBudgetsFollowTheMemoryLimit(t *testing.T) {
	l := config.Limits{OutboxTotalBytes: 1 << 30}
	for memory, want := range map[int64]budgets{
		0:         {1 << 30, 256 << 20, 64 << 20, 1 << 30, 256 << 20},
		256 << 20: {256 << 20 / 6, 32 << 20, 16 << 20, 64 << 20, 16 << 20},
		24 << 30:  {4 << 30, 3 << 30, 64 << 20, 1 << 30, 256 << 20},
	} {
		if got := newBudgets(&l, memory); got != want {
			t.Errorf("with %d: %+v", memory, got)
		}
	}
	l.TablesTotalBytes, l.RetainedTotalBytes, l.KeptBytes, l.LinkTotalBytes, l.HistoryBytes = 1, 2, 3, 4, 5
	if got := newBudgets(&l, 256<<20); got != (budgets{1, 2, 3, 4, 5}) {
		t.Errorf("configured budgets became %+v", got)
	}
}

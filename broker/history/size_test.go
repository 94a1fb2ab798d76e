package history

import (
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

func TestRetryHasTheSizeOfItsOriginal(t *testing.T) {
	size := func(node, number uint64, after ...wire.OnceSequenceDependency) int {
		f := numberedFrame(1)
		f.Flags |= wire.FlagOnceSequence
		f.Node = node
		f.Number = number
		f.Once = wire.OnceSequencePosition{Sequence: 5, N: 300, After: after, Older: uint64(200 * len(after))}
		return CheckRecordSize(f, len(AppendRecordFrame(nil, f)), route.TopicLimits{Bytes: 1}).Bytes
	}
	original := size(1<<60, 1)
	retry := size(70_000, 1<<40, wire.OnceSequenceDependency{Number: 1, N: 299})
	if original == 0 || retry != original {
		t.Errorf("the original has %d bytes, and the retry %d", original, retry)
	}
}

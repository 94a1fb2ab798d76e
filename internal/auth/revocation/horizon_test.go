package revocation

import (
	"reflect"
	"testing"
)

func TestEarliestHorizonOfEachScopeWins(t *testing.T) {
	a := Horizon{All: 50, ByScope: map[string]int64{"shop": 10, "chat": 45}}
	b := Horizon{All: 40, ByScope: map[string]int64{"shop": 20, "blog": 30}}

	merged := a.Earliest(b)

	want := Horizon{All: 40, ByScope: map[string]int64{"shop": 10, "blog": 30}}
	if !reflect.DeepEqual(merged, want) {
		t.Errorf("the merged horizon is %v, want %v", merged, want)
	}
	if !merged.Includes(a) || !merged.Includes(b) {
		t.Errorf("%v does not include both of %v and %v", merged, a, b)
	}
	if a.Includes(b) || b.Includes(a) {
		t.Errorf("one of %v and %v includes the other", a, b)
	}
}

func TestPrecedesHorizon(t *testing.T) {
	const horizon = 10_500
	for issuedAt, want := range map[int64]bool{
		0:      false, // no iat
		9_000:  true,
		10_000: false, // whole seconds, so it may have been issued after the horizon
		10_499: true,
		10_500: false,
	} {
		if got := PrecedesHorizon(issuedAt, horizon); got != want {
			t.Errorf("PrecedesHorizon(%d, %d) = %t, want %t", issuedAt, horizon, got, want)
		}
	}
}

func FuzzParseHorizon(f *testing.F) {
	f.Add(AppendHorizon(nil, Horizon{All: 50, ByScope: map[string]int64{"shop": 10}}))
	f.Add([]byte("\x01\xdf\xff\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, ok := ParseHorizon(b)
		if !ok {
			return
		}
		if again, ok := ParseHorizon(AppendHorizon(nil, h)); !ok || !reflect.DeepEqual(again, h) {
			t.Errorf("%v becomes %v when it is encoded again", h, again)
		}
	})
}

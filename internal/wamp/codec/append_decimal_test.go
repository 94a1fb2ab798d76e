package codec

import (
	"math/rand/v2"
	"strconv"
	"testing"
)

func TestAppendDecimalUintMatchesStrconv(t *testing.T) {
	check := func(n uint64) {
		if got, want := string(appendDecimalUint([]byte("x"), n)), "x"+strconv.FormatUint(n, 10); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	for n := range uint64(1e4) {
		check(n)
		check(n * 1_0001_0001_0001) // each value in each group of four digits
		check(random.Uint64() >> random.IntN(64))
	}
	for power := uint64(10); power <= 1e18; power *= 10 {
		check(power - 1)
		check(power)
	}
}

package pertopic

import (
	"math/rand/v2"
	"slices"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// encodedAttempt is attempt with a valid frame, which can carry the mark of a repeat.
func encodedAttempt(millis int64, sequence, n uint64, isRepeat bool) wire.HistoryRecord {
	r := attempt(millis, sequence, n, 0)
	once := wire.OnceSequencePosition{Sequence: sequence, N: n}
	if isRepeat {
		once.After = []wire.OnceSequenceDependency{{Number: 1000}}
	}

	f := wire.Frame{
		Kind: wire.Publish, Flags: wire.FlagOnceSequence, ID: r.ID, Serializer: wamp.JSON,
		URI: make([]byte, 10*((sequence+n)%4)), Once: once.InHistory(),
	}
	r.Frame = string(wire.AppendFrame(nil, &f))
	return r
}

// playSplit returns the attempts of three publishers in a partition, and the copies of both sides.
// Each publisher starts on the smaller side. When it moves, it repeats what it has published there.
func playSplit(random *rand.Rand, limits route.TopicLimits) (attempts []wire.HistoryRecord, sides [2]logEditor) {
	sides = [2]logEditor{newCopy(limits), newCopy(limits)}
	var latest [3]uint64
	var sideOf [3]int

	publish := func(publisher int, n uint64, isRepeat bool) {
		const interval = 2 * dropTimeToleranceMillis
		r := encodedAttempt(interval*int64(len(attempts)), uint64(publisher+1), n, isRepeat)
		attempts = append(attempts, r)
		sides[sideOf[publisher]].merge(nil, []wire.HistoryRecord{r})
	}

	for range 2 + random.IntN(25) {
		p := random.IntN(len(latest))
		if sideOf[p] == 0 && random.IntN(4) == 0 {
			sideOf[p] = 1
			for n := range latest[p] {
				publish(p, n+1, true)
			}
		}

		latest[p]++
		publish(p, latest[p], false)
	}
	return attempts, sides
}

func drawLimits(random *rand.Rand) route.TopicLimits {
	return route.TopicLimits{Events: 1 + random.IntN(8), Bytes: []int{10_000, 150}[random.IntN(2)]}
}

func TestRepeatsCauseNoLossAndNoNotice(t *testing.T) {
	for seed := range uint64(3000) {
		random := rand.New(rand.NewPCG(seed, 1))
		limits := drawLimits(random)
		attempts, sides := playSplit(random, limits)

		var o outcomes
		o.check(t, attempts, limits, readCopies(sides[0], sides[1]))
		sides[0].receive(sides[1])
		sides[1].receive(sides[0])
		o.check(t, attempts, limits, readCopies(sides[0]))
		o.check(t, attempts, limits, readCopies(sides[1]))

		if o.AnnouncedLosses+o.NeedlessNotices > 0 {
			t.Fatalf("seed %d: with the limits %v, the attempts %sgive %+v", seed, limits, describe(attempts), o)
		}
		if !slices.Equal(sides[0].records, sides[1].records) {
			t.Fatalf(
				"seed %d: the copies end with %sand %s",
				seed,
				describe(sides[0].records),
				describe(sides[1].records),
			)
		}
	}
}

func TestCopiesAgreeOnRepeatsWhoseOriginalsAreLost(t *testing.T) {
	for seed := range uint64(3000) {
		random := rand.New(rand.NewPCG(seed, 2))
		limits := drawLimits(random)
		_, sides := playSplit(random, route.TopicLimits{Events: 100, Bytes: 10_000})
		survivors := slices.Clone(sides[1].records)
		want := newCopy(limits, survivors...)

		got := newCopy(limits)
		for _, i := range random.Perm(len(survivors)) {
			got.merge(nil, survivors[i:i+1])
		}

		if !slices.Equal(got.records, want.records) {
			t.Fatalf("seed %d: the copies end with %sand %s", seed, describe(got.records), describe(want.records))
		}
	}
}

// The lost node had passed on the second publication, but not the first.
func TestDisplacedRepeatOfALostOriginalCausesNoNotice(t *testing.T) {
	e := newCopy(route.TopicLimits{Events: 3, Bytes: 10_000},
		encodedAttempt(1, 1, 2, false), encodedAttempt(2, 2, 1, false), encodedAttempt(3, 1, 1, true),
		encodedAttempt(4, 2, 2, false))

	got := readCopies(e)

	if describe(got.Records) != "b2@1 c1@2 c2@4 " || got.Truncation.EvictedUpToStamp != 0 {
		t.Errorf("the read returns %swith %+v", describe(got.Records), got.Truncation)
	}
}

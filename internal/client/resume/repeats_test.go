package resume

import (
	"testing"
	"time"
)

// acknowledged returns a publisher whose session 1 has acknowledged a, b and c at the seconds 1, 2
// and 3, and has left d open. Session 2 has called for the unconfirmed ones at the second 5.
func acknowledged(t *testing.T) *publisherTest {
	p := &publisherTest{T: t}
	p.StartSession(1, true)
	p.add("a", "b", "c", "d")
	p.expect("{a 1 }{b 2 }{c 3 }{d 4 }")
	for i, key := range []string{"a", "b", "c"} {
		p.OnPublished(1, key, "r"+key, time.Duration(i+1)*time.Second)
	}

	p.now = 5 * time.Second
	p.StartSession(2, true)
	if receipt, mustCall := p.CheckUnconfirmed(p.now); receipt != "rc" || !mustCall {
		t.Fatalf("CheckUnconfirmed returned %q and %v, want the latest receipt and true", receipt, mustCall)
	}
	p.expect("")
	return p
}

func TestUnconfirmedPublicationsAreRepeated(t *testing.T) {
	p := acknowledged(t)

	// Only b matches, but c has to follow it.
	p.OnUnconfirmed(2, []Unconfirmed{{LastOnceSeq: 1, Within: time.Second}, {LastOnceSeq: 2, Within: 3 * time.Second}})
	p.expect("{b 2 rc}+5000")
	p.OnPublished(2, "b", "r2", p.now)
	p.expect("{c 3 }+5000{d 4 }")

	// The second acknowledgement of b counts, and c is still a repeat.
	p.now = 6 * time.Second
	p.StartSession(3, true)
	p.CheckUnconfirmed(p.now)
	p.OnUnconfirmed(3, []Unconfirmed{{LastOnceSeq: 9, Within: time.Second}})
	p.expect("{b 2 r2}+6000")
	p.OnPublished(3, "b", "r3", p.now)
	p.expect("{c 3 }+6000{d 4 }")

	// A router without x_repeat would pass the option on to subscribers.
	p.StartSession(4, true)
	p.expect("{c 3 r3}")
}

func TestConfirmedPublicationsAreNotRepeated(t *testing.T) {
	p := acknowledged(t)

	p.OnUnconfirmed(1, []Unconfirmed{{LastOnceSeq: 9, Within: time.Minute}})
	p.expect("")
	p.OnUnconfirmed(2, nil)
	p.expect("{d 4 rc}")

	p.StartSession(3, true)
	if _, mustCall := p.CheckUnconfirmed(3*time.Second + MaxRememberedAge + 1); mustCall {
		t.Error("the publisher calls although all acknowledgements are too old")
	}
}

func TestRepeatsKeepTheOrderOfTheirNumbers(t *testing.T) {
	p := &publisherTest{T: t}
	p.StartSession(1, true)
	p.add("a", "b", "c")
	p.expect("{a 1 }{b 2 }{c 3 }")
	p.OnPublished(1, "c", "r", 0)
	p.OnPublished(1, "a", "r", 0)

	p.StartSession(2, true)
	p.CheckUnconfirmed(0)
	p.OnUnconfirmed(2, []Unconfirmed{{LastOnceSeq: 3, Within: time.Second}})

	p.expect("{a 1 r}+1")
	p.OnPublished(2, "a", "r", 0)
	p.expect("{b 2 }{c 3 }+1")
}

func TestLimitsOfRememberedPublications(t *testing.T) {
	const total = 3 * MaxRememberedCount
	for size, want := range map[int]int{1: MaxRememberedCount, 1<<20 - overheadBytes: 4, MaxRememberedBytes: 0} {
		var p Publisher[int]
		p.StartSession(1, true)
		for i := range total {
			p.Add(i, size)
			p.Next(0)
			p.OnPublished(1, i, "r", 0)
		}

		p.StartSession(2, true)
		p.CheckUnconfirmed(0)
		got := p.OnUnconfirmed(2, []Unconfirmed{{LastOnceSeq: total, Within: time.Second}})

		if got != want {
			t.Errorf("repeated %d publications of %d bytes, want %d", got, size, want)
		}
		if oldest, ok := p.Oldest(); ok && oldest != total-want {
			t.Errorf("the repeats of %d bytes start at %d, want %d", size, oldest, total-want)
		}
		if err := p.Add(-1, MaxUnacknowledgedBytes-overheadBytes); err != nil {
			t.Errorf("add a publication behind the repeats: %v", err)
		}
	}
}

// busyPublisher returns a publisher that has forgotten publication 1, which was acknowledged at the
// second 100.
func busyPublisher() *Publisher[int] {
	p := new(Publisher[int])
	p.StartSession(1, true)
	p.AddWith(1, 0, AddOptions{ExtraBytes: MaxRememberedBytes})
	p.Next(100 * time.Second)
	p.OnPublished(1, 1, "r", 100*time.Second)
	return p
}

func TestOnlyRecentlyForgottenPublicationsPostponeAMove(t *testing.T) {
	for _, test := range []struct{ searchedAt, now, want time.Duration }{
		{searchedAt: 103, now: 104, want: 29},
		{searchedAt: 90, now: 104, want: 16},
		{searchedAt: 103, now: 134, want: 0},
		{searchedAt: 106, now: 107, want: 0},
	} {
		p := busyPublisher()
		p.OnSearchStarted(test.searchedAt * time.Second)

		if got := p.RemainingStay(test.now*time.Second, MaxStay); got != test.want*time.Second {
			t.Errorf("a search from the second %d stays for %v at the second %d, want %d s",
				test.searchedAt, got, test.now, test.want)
		}
	}
}

func TestNewSessionAwaitsForgottenPublications(t *testing.T) {
	for name, test := range map[string]struct {
		searchedAt time.Duration
		node       Unconfirmed
		want       bool
	}{
		"short partition":               {108 * time.Second, Unconfirmed{1, 11 * time.Second}, true},
		"long partition":                {108 * time.Second, Unconfirmed{1, 40 * time.Second}, false},
		"forgotten before it":           {108 * time.Second, Unconfirmed{1, 9 * time.Second}, false},
		"published on a reachable node": {108 * time.Second, Unconfirmed{0, 11 * time.Second}, false},
		"no notice":                     {0, Unconfirmed{1, 11 * time.Second}, false},
		"notice of an earlier outage":   {50 * time.Second, Unconfirmed{1, 11 * time.Second}, false},
	} {
		p := busyPublisher()
		p.OnSearchStarted(test.searchedAt)
		p.StartSession(2, true)

		if _, mustCall := p.CheckUnconfirmed(110 * time.Second); !mustCall {
			t.Fatalf("%s: the publisher does not ask, although it has just forgotten a publication", name)
		}
		if got := p.MustAwaitEarlierNode([]Unconfirmed{test.node}); got != test.want {
			t.Errorf("%s: MustAwaitEarlierNode returned %v, want %v", name, got, test.want)
		}
	}
}

package resume

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

type publisherTest struct {
	*testing.T
	Publisher[string]
	now time.Duration
}

func (p *publisherTest) add(keys ...string) {
	p.Helper()
	for _, key := range keys {
		if err := p.Add(key, 1); err != nil {
			p.Fatal(err)
		}
	}
}

func (p *publisherTest) expect(want string) {
	p.Helper()
	got := ""
	for pub, ok := p.Next(p.now); ok; pub, ok = p.Next(p.now) {
		got += fmt.Sprintf("{%s %d %s}", pub.Key, pub.OnceSeq, pub.AfterReceipt)
		if pub.RepeatMillis != 0 {
			got += fmt.Sprintf("+%d", pub.RepeatMillis)
		}
	}
	if got != want {
		p.Fatalf("sent %s, want %s", got, want)
	}
}

// reconnected returns a publisher in session 2. Session 1 has acknowledged a and left b and c open;
// d is new.
func reconnected(t *testing.T) *publisherTest {
	p := &publisherTest{T: t}
	p.add("a")
	p.expect("")
	p.StartSession(1, true)
	p.add("b", "c")
	p.expect("{a 1 }{b 2 }{c 3 }")
	p.Pause()
	p.add("d")
	p.expect("")
	if !p.OnPublished(1, "a", "r1", 0) {
		t.Error("a response after Pause does not count")
	}
	if failed := p.StartSession(2, true); failed != nil {
		t.Errorf("%v have failed", failed)
	}
	p.expect("{b 2 r1}")
	return p
}

func TestRepeatsInOrderAfterTheReceipt(t *testing.T) {
	p := reconnected(t)
	if p.OnPublished(1, "b", "stale", 0) || p.OnPublishError(1, "c", wamp.ErrUnavailable) {
		t.Error("a response of the old session counts")
	}
	p.OnPublished(2, "b", "r2", 0)
	p.expect("{c 3 }{d 4 }")
	if !p.OnPublishError(2, "c", wamp.ErrInvalidArgument) {
		t.Error("an error is not final")
	}
	p.StartSession(3, true)
	p.expect("{d 4 r2}")
}

func TestFirstPublicationOfASessionFails(t *testing.T) {
	p := reconnected(t)
	if p.OnPublishError(2, "b", wamp.ErrInvalidArgument) {
		t.Error("a refused receipt fails the publication")
	}
	p.expect("{b 2 }{c 3 }{d 4 }")

	p = reconnected(t)
	if !p.OnPublishError(2, "b", wamp.ErrNotAuthorized) {
		t.Error("an error is not final")
	}
	p.expect("{c 3 }{d 4 }")

	p = reconnected(t)
	p.OnSendFailed(2, "b")
	p.expect("{c 3 r1}")

	p = reconnected(t)
	p.Remove("b")
	p.OnPublished(2, "b", "r2", 0)
	p.expect("{c 3 }{d 4 }")
}

func TestPlainRouterGetsNoRepeats(t *testing.T) {
	p := reconnected(t)
	if failed := p.StartSession(3, false); !slices.Equal(failed, []string{"b", "c"}) {
		t.Errorf("%v have failed", failed)
	}
	p.expect("{d 0 }")
	p.Pause()
	p.add("e")
	if failed := p.StartSession(4, true); !slices.Equal(failed, []string{"d"}) {
		t.Errorf("%v have failed", failed)
	}
	p.expect("{e 4 r1}")
}

func TestQueueLimits(t *testing.T) {
	var p Publisher[int]
	for i := range 100_000 {
		if err := p.Add(i, 1); err != nil {
			t.Fatalf("add the small publication %d: %v", i, err)
		}
	}
	if !p.IsBusy() {
		t.Error("a queue of 100,000 publications is not busy")
	}

	p.Remove(0)
	if err := p.Add(-1, MaxUnacknowledgedBytes); !errors.Is(err, ErrQueueFull) {
		t.Errorf("past the size: %v", err)
	}
	if err := p.Add(-1, 1); err != nil {
		t.Error(err)
	}
}

package degrade

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/golden"

	"pgregory.net/rapid"
)

// The first minute of each profile's schedule matches a golden file, so that a
// seed stays reproducible across versions.
func TestPlans(t *testing.T) {
	var out strings.Builder
	for _, p := range Profiles() {
		for _, seed := range []uint64{1, 2} {
			fmt.Fprintf(&out, "%s, seed %d\n", p.Name, seed)
			for _, w := range Plan(p, seed, time.Minute) {
				fmt.Fprintln(&out, w)
			}
		}
	}
	golden.ExpectFileContent(t, filepath.Join("testdata", "plans.txt"), out.String())
}

// The delays of ten chunks and twenty datagrams, sent 20 ms apart, match a
// golden file.
func TestFlows(t *testing.T) {
	var out strings.Builder
	for _, p := range Profiles() {
		fmt.Fprintf(&out, "%s: delays of chunks of 4,000 bytes and of datagrams of 200, in ms\n", p.Name)
		lines := newLines(&p, 1)
		stream := newFlow(lines[There], 1, "tcp 0", 0, There)
		packets := newFlow(lines[Back], 1, "udp 0", 0, Back)
		for i := range 10 {
			now := time.Duration(i) * 20 * time.Millisecond
			fmt.Fprintf(&out, " %.1f", ms(stream.chunk(now, 4000)-now))
		}
		fmt.Fprintln(&out)
		for i := range 20 {
			now := time.Duration(i) * 20 * time.Millisecond
			switch x := packets.datagram(now, 200); {
			case x.lost:
				fmt.Fprint(&out, " lost")
			case x.duplicated:
				fmt.Fprintf(&out, " %.1f+%.1f", ms(x.at-now), ms(x.again-now))
			default:
				fmt.Fprintf(&out, " %.1f", ms(x.at-now))
			}
		}
		fmt.Fprintln(&out)
	}
	golden.ExpectFileContent(t, filepath.Join("testdata", "flows.txt"), out.String())
}

func ms(d time.Duration) float64 { return float64(d) / 1e6 }

// drawProfile draws a profile that may have any combination of impairments.
func drawProfile(t *rapid.T) *Profile {
	span := func(name string) time.Duration {
		return time.Duration(rapid.IntRange(0, 300).Draw(t, name)) * time.Millisecond
	}
	spell := func(name string) Spell {
		if !rapid.Bool().Draw(t, name) {
			return Spell{}
		}
		return Spell{
			time.Millisecond, time.Millisecond + span("fair"), time.Millisecond, time.Millisecond + span("bad"),
		}
	}
	// At a few bytes per second, a run would step through days of spells that last a millisecond.
	bandwidth := rapid.OneOf(rapid.Just(0), rapid.IntRange(1000, 1_000_000))
	return &Profile{
		Delay: span("delay"), Jitter: span("jitter"), Loss: rapid.Float64Range(0, 0.3).Draw(t, "loss"), Duplicate: 0.1,
		Reorder: 0.1, ReorderBy: span("by"),
		Bandwidth: bandwidth.Draw(t, "bandwidth"), Queue: span("queue"), Outage: spell("outage"), Clog: spell("clog"),
	}
}

// For random traffic, flows respect the profile's delay, bandwidth and queue
// limit, keep streams in order, and lose datagrams in the outages that Plan
// predicts.
func TestLaws(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawProfile(t)
		seed := rapid.Uint64().Draw(t, "seed")
		if err := p.Check(); err != nil {
			t.Fatal(err)
		}
		plan := Plan(*p, seed, 7*time.Second) // longer than all steps together
		bad := func(at time.Duration, d Direction, kinds ...string) bool {
			return slices.ContainsFunc(plan, func(w Window) bool {
				return w.From <= at && at < w.To && (w.Direction == d || w.Direction == Both) &&
					slices.Contains(kinds, w.Kind)
			})
		}
		lines := newLines(p, seed)
		stream := newFlow(lines[There], seed, "tcp", 0, There)
		packets := newFlow(lines[There], seed, "udp", 0, There)
		now := time.Duration(0)
		last := time.Duration(0)
		sent := 0
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			now += time.Duration(rapid.IntRange(0, 100_000).Draw(t, "pause")) * time.Microsecond
			n := rapid.IntRange(1, 3000).Draw(t, "bytes")
			if rapid.Bool().Draw(t, "stream") {
				sent += n
				at := stream.chunk(now, n)
				if at < last || at < now+p.Delay ||
					(p.Bandwidth > 0 && at < time.Duration(float64(sent)/float64(p.Bandwidth)*1e9-1e3)) {
					t.Fatalf("a chunk sent at %v is released at %v, the previous one at %v, after %d bytes in total",
						now, at, last, sent)
				}
				last = at
				continue
			}
			x := packets.datagram(now, n)
			switch {
			case !x.lost:
				sent += n
				if most := p.Queue + p.Jitter + p.ReorderBy +
					p.Delay; (p.Queue > 0 && p.Bandwidth == 0 && x.at-now > most) || x.at < now+p.Delay {
					t.Fatalf("a datagram sent at %v is released at %v", now, x.at)
				}
				if x.duplicated && x.again < now+p.Delay {
					t.Fatalf("the duplicate of a datagram sent at %v is released at %v", now, x.again)
				}
			case p.Loss == 0 && p.Queue == 0 && !bad(now, There, "outage") && lines[There].free <= now &&
				!bad(now, There, "clog"):
				t.Fatalf("a datagram sent at %v is lost although the link is not impaired", now)
			}
			if bad(now, There, "outage") && !bad(now, There, "clog") && lines[There].free <= now && !x.lost {
				t.Fatalf("a datagram sent at %v is delivered during an outage", now)
			}
		}
	})
}

func TestNamed(t *testing.T) {
	for _, p := range Profiles() {
		if q, err := Named(p.Name); err != nil || q.Name != p.Name || p.Check() != nil || p.About == "" {
			t.Errorf("profile %+v should be valid, described and found by name; lookup: %v, check: %v",
				p, err, p.Check())
		}
	}
	if _, err := Named("5g"); err == nil || !strings.Contains(err.Error(), "satellite") {
		t.Errorf("looking up the unknown profile 5g returned %v, want an error that lists the profiles", err)
	}
	for name, p := range map[string]Profile{
		"loss": {Loss: 1}, "negative": {Delay: -1}, "long": {Jitter: time.Hour},
		"spell": {Outage: Spell{BadMax: time.Second}}, "bandwidth": {Bandwidth: -1},
	} {
		if p.Check() == nil {
			t.Errorf("%s: %+v was accepted", name, p)
		}
	}
}

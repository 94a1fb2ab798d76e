package degrade

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Profile describes the impairments of a link, which are the same in both
// directions. The zero value is a perfect link.
type Profile struct {
	Name      string
	About     string        // a human-readable description
	Delay     time.Duration // one-way
	Jitter    time.Duration // a uniformly distributed extra delay of up to this much, which can reorder datagrams
	Loss      float64       // the fraction of packets lost, from 0 to 1
	Duplicate float64       // the fraction of datagrams duplicated
	Reorder   float64       // the fraction of datagrams delayed by ReorderBy, so that others overtake them
	ReorderBy time.Duration
	Bandwidth int           // bytes per second in each direction; 0 means unlimited
	Queue     time.Duration // drops datagrams that would wait longer for the bottleneck or a clog; 0 means no limit
	Outage    Spell         // drops datagrams and stalls streams in both directions
	Clog      Spell         // stalls traffic in one direction; each direction has its own schedule
}

// Spell describes a recurring impairment. The link alternates between working
// for FairMin to FairMax and being impaired for BadMin to BadMax. The zero
// value never impairs it.
type Spell struct{ FairMin, FairMax, BadMin, BadMax time.Duration }

// profiles are typical real-world links. Their values are plausible round
// numbers, not measurements.
var profiles = []Profile{
	{Name: "3g", About: "a rural mobile connection: RTT of 200 ms or more, 1.5 Mbit/s, deep queues",
		Delay: 100 * time.Millisecond, Jitter: 80 * time.Millisecond, Loss: 0.01, Bandwidth: 190_000,
		Queue: 2 * time.Second,
		Clog:  Spell{10 * time.Second, 40 * time.Second, 500 * time.Millisecond, 3 * time.Second}}, // a cell handover
	{Name: "lossy-wifi", About: "congested Wi-Fi: low delay, 5 % loss, brief outages",
		Delay: 2 * time.Millisecond, Jitter: 12 * time.Millisecond, Loss: 0.05, Duplicate: 0.01, Reorder: 0.02,
		ReorderBy: 20 * time.Millisecond,
		Bandwidth: 2_500_000, Queue: 500 * time.Millisecond,
		Clog: Spell{time.Second, 8 * time.Second, 50 * time.Millisecond, 400 * time.Millisecond}},
	{Name: "satellite", About: "a geostationary satellite: 560 ms RTT, 8 Mbit/s, some loss",
		Delay: 280 * time.Millisecond, Jitter: 20 * time.Millisecond, Loss: 0.005, Bandwidth: 1_000_000,
		Queue: time.Second},
	{Name: "flapping", About: "a loose cable: up for 2 to 10 s, then down for up to 5 s",
		Delay: time.Millisecond, Jitter: time.Millisecond,
		Outage: Spell{2 * time.Second, 10 * time.Second, 200 * time.Millisecond, 5 * time.Second}},
	{Name: "clogged", About: "one direction at a time stalls for up to 8 s, without loss",
		Delay: time.Millisecond, Clog: Spell{3 * time.Second, 15 * time.Second, time.Second, 8 * time.Second}},
	{Name: "none", About: "no impairment; a base for the flags below"},
}

// Profiles returns a copy of the built-in profiles.
func Profiles() []Profile { return slices.Clone(profiles) }

// Named returns the built-in profile with the given name.
func Named(name string) (Profile, error) {
	names := make([]string, len(profiles))
	for i, p := range profiles {
		if p.Name == name {
			return p, nil
		}
		names[i] = p.Name
	}
	return Profile{}, fmt.Errorf("unknown profile %q: use one of %s", name, strings.Join(names, ", "))
}

// maxDelay bounds the delays in a profile. A sender would have given up on
// anything that took longer.
const maxDelay = time.Minute

// Check validates the profile.
func (p *Profile) Check() error {
	for name, d := range map[string]time.Duration{
		"delay":      p.Delay,
		"jitter":     p.Jitter,
		"reorder-by": p.ReorderBy,
		"queue":      p.Queue,
	} {
		if d < 0 || d > maxDelay {
			return fmt.Errorf("%s %v must be between 0 and %v", name, d, maxDelay)
		}
	}
	for name, share := range map[string]float64{"loss": p.Loss, "duplicate": p.Duplicate, "reorder": p.Reorder} {
		if !(share >= 0 && share < 1) {
			return fmt.Errorf("%s %v must be at least 0 and less than 1", name, share)
		}
	}
	if p.Bandwidth < 0 {
		return fmt.Errorf("bandwidth %d must not be negative", p.Bandwidth)
	}
	for name, s := range map[string]Spell{"outage": p.Outage, "clog": p.Clog} {
		if s != (Spell{}) && (s.FairMin <= 0 || s.FairMax < s.FairMin || s.BadMin <= 0 || s.BadMax < s.BadMin ||
			s.FairMax > time.Hour || s.BadMax > maxDelay) {
			return fmt.Errorf("%s %+v: both ranges must be positive, with the minimum not above the maximum", name, s)
		}
	}
	return nil
}

package resume

import (
	"bytes"
	"math"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A former session is one that a client has left in a minority, and keeps open for the callers and
// callees that cannot move.
const (
	// MaxFormerSessions is the number of them above which the client retires the oldest.
	MaxFormerSessions = 4
	// RetireDelay is how long one outlasts the withdrawal of its notice, so that the routing tables
	// of the other side can catch up too.
	RetireDelay = 2 * time.Second
)

const (
	// The pause between two rounds of a search has a high limit, because the lost nodes may be down,
	// and the remaining ones then bear all the load.
	minSearchPause = 400 * time.Millisecond
	maxSearchPause = time.Minute
	// A load balancer leads to the next node each time, so the first round tries a single URL this
	// often. The pause that follows is longer in return.
	balancerAttempts = 5
	balancerPause    = 1600 * time.Millisecond
)

// MinorityNotice is the event with which a node reports that it has lost more nodes than it reaches.
type MinorityNotice struct {
	Reach  uint64             // the nodes that it reaches, including itself; 0 withdraws the notice
	Spread time.Duration      // the time over which its clients spread their first attempts
	Token  codec.EncodedValue // the argument of kleeblatt.session.replace, or nil
}

// ParseMinorityNotice decodes such an event. The result owns its memory.
func ParseMinorityNotice(s wamp.Serializer, p codec.Payload) MinorityNotice {
	args, _ := codec.ReadPayload(s, p)
	notice := MinorityNotice{
		Reach:  listItemAs[uint64](args, 0),
		Spread: time.Duration(min(listItemAs[uint64](args, 1), math.MaxInt32)) * time.Millisecond,
	}
	if encoded := codec.EncodedArguments(s, p); len(encoded) > 2 {
		notice.Token = bytes.Clone(encoded[2])
	}
	return notice
}

// Search is the schedule of a client's attempts to find a node that reaches more than its own. A
// round tries each of the other URLs, or the only one.
type Search struct {
	HasOneURL bool

	refusals int
	pause    time.Duration // the latest pause without its jitter, or 0
}

// NextPause returns the pause after a round that has failed. wasRefused is whether a node has
// responded, and random is from [0, 1).
func (s *Search) NextPause(wasRefused bool, random float64) time.Duration {
	switch {
	case s.pause > 0:
		s.pause = min(2*s.pause, maxSearchPause)
	case s.HasOneURL && wasRefused && s.refusals+1 < balancerAttempts:
		s.refusals++
		return 0
	case s.refusals > 0:
		s.pause = balancerPause
	default:
		s.pause = minSearchPause
	}
	return s.pause - time.Duration(random*float64(s.pause/2))
}

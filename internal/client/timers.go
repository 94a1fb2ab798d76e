package client

import (
	"cmp"
	"context"
	"time"

	"kleeblatt/internal/client/resume"
)

// The default values of [Timers].
const (
	defaultHeadStart      = time.Second
	defaultStuckHandler   = 9 * time.Second
	defaultStepTimeout    = 10 * time.Second
	defaultGiveUpTime     = 30 * time.Second
	defaultKeepalive      = 20 * time.Second
	defaultReadHoldTime   = 5 * time.Second
	defaultDrainQuietTime = 45 * time.Second
	defaultMinKeepFor     = 100 * time.Second
	defaultRecordTimeout  = 30 * time.Second
	defaultSyncPatience   = time.Second
	defaultSyncHole       = 3 * time.Second
	defaultSuspectRefresh = 30 * time.Second
)

// DefaultClosePatience is enough to notice a silent node, and to reach another.
const DefaultClosePatience = 15 * time.Second

// Timers holds the durations that the client specification fixes, so that tests can shorten them.
// Zero selects the default.
type Timers struct {
	MaxBackoff time.Duration // an upper bound on the pause before any retry; the default is none
	HeadStart  time.Duration // how long a planned move waits for a URL before it tries the next one too
	MaxStay    time.Duration // how long a client that cannot repeat its publications stays in a minority

	StuckHandler  time.Duration // how long requests wait behind a full backlog from which no message is taken
	ClosePatience time.Duration // how long Close waits for the next response to a publication

	StepTimeout    time.Duration // the first timeout of a step of a resumable call
	GiveUpAfter    time.Duration // how long a caller retries an open, or waits for an absent callee
	Keepalive      time.Duration // the longest time between two reads of a run
	ReadHoldTime   time.Duration // how long a callee keeps a read open
	DrainQuietTime time.Duration // how long a draining callee waits for a run's absent reader
	MinKeepFor     time.Duration // the shortest time for which a callee may be set to keep a run without a read

	OutboxRecordTimeout time.Duration // the first timeout of a record of an outbox

	SyncPatience       time.Duration // how long the first load of a sync waits for the subscription
	SyncHole           time.Duration // how long a sync waits for missing versions
	SyncSuspectRefresh time.Duration // the time over which loads are spread when all clients need one
}

type timersKey struct{}

// WithTimers returns a context that makes [Dial] use t. It is a context value so that it reaches
// Dial through transport/client, which has no such option.
func WithTimers(ctx context.Context, t Timers) context.Context {
	return context.WithValue(ctx, timersKey{}, t)
}

// timersOf returns the timers in ctx, with the defaults filled in.
func timersOf(ctx context.Context) Timers {
	t, _ := ctx.Value(timersKey{}).(Timers)
	return Timers{
		MaxBackoff:          t.MaxBackoff,
		HeadStart:           cmp.Or(t.HeadStart, defaultHeadStart),
		MaxStay:             cmp.Or(t.MaxStay, resume.MaxStay),
		StuckHandler:        cmp.Or(t.StuckHandler, defaultStuckHandler),
		ClosePatience:       cmp.Or(t.ClosePatience, DefaultClosePatience),
		StepTimeout:         cmp.Or(t.StepTimeout, defaultStepTimeout),
		GiveUpAfter:         cmp.Or(t.GiveUpAfter, defaultGiveUpTime),
		Keepalive:           cmp.Or(t.Keepalive, defaultKeepalive),
		ReadHoldTime:        cmp.Or(t.ReadHoldTime, defaultReadHoldTime),
		DrainQuietTime:      cmp.Or(t.DrainQuietTime, defaultDrainQuietTime),
		MinKeepFor:          cmp.Or(t.MinKeepFor, defaultMinKeepFor),
		OutboxRecordTimeout: cmp.Or(t.OutboxRecordTimeout, defaultRecordTimeout),
		SyncPatience:        cmp.Or(t.SyncPatience, defaultSyncPatience),
		SyncHole:            cmp.Or(t.SyncHole, defaultSyncHole),
		SyncSuspectRefresh:  cmp.Or(t.SyncSuspectRefresh, defaultSuspectRefresh),
	}
}

// Timers returns the client's timers.
func (c *Client) Timers() Timers { return c.timers }

// LimitBackoff returns limit, or Timers.MaxBackoff if that is set and shorter.
func (t Timers) LimitBackoff(limit time.Duration) time.Duration {
	return min(limit, cmp.Or(t.MaxBackoff, limit))
}

// backoff is like backoffDelay, and also respects Timers.MaxBackoff.
func (c *Client) backoff(failures int, limit time.Duration) time.Duration {
	return backoffDelay(failures, c.timers.LimitBackoff(limit))
}

// MaxSyncBackoff is the longest pause before a sync repeats a load or a subscription.
const MaxSyncBackoff = 10 * time.Second

// SyncBackoff returns the pause before a sync subscribes again, after the given number of failures.
func (c *Client) SyncBackoff(failures int) time.Duration {
	return c.backoff(failures+2, MaxSyncBackoff)
}

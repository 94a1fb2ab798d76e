package worker

import "time"

// The defaults of Limits.
const (
	defaultHelloBytes     = 64 << 10         // who has not joined yet gets no more memory than a HELLO with a certificate needs
	defaultMessageBytes   = 16 << 20         // what RawSocket can announce at most
	defaultHelloTimeout   = 10 * time.Second // a slow mobile network included
	defaultGoodbyeTimeout = 2 * time.Second  // one round trip and some waiting behind queued events
	defaultPauseMax       = 50 * time.Millisecond
	defaultSessions       = 1 << 22  // per worker; the slot table takes 200 bytes each
	defaultSubscriptions  = 1 << 16  // per session
	defaultRegistrations  = 1 << 16  // per session
	defaultCalls          = 1 << 14  // pending per calling session
	defaultInvocations    = 1 << 16  // pending per callee session, whoever calls it
	defaultWaiting        = 1 << 12  // SUBSCRIBEs and REGISTERs of a session that the tables have not answered yet
	defaultTestaments     = 16       // per session: one for each thing that others have to know of its end
	defaultTestamentBytes = 64 << 10 // of a session together: every node keeps them

	// defaultInlineConversionBytes takes about 3 ms to convert. No event in a replay buffer is larger.
	defaultInlineConversionBytes = 256 << 10
)

const (
	// pausesMax bounds the publishers that wait for receivers on one worker. Above it no further publisher is
	// paused, and only the bound of the outbox decides.
	pausesMax = 1 << 16
	// arenaKeepBytes is how much memory for effects is kept between steps: one burst of large messages must
	// not pin its memory.
	arenaKeepBytes = 1 << 20
	// barrierMax bounds options.x_barrier, in milliseconds. A client that waits for longer than an outage
	// lasts should rather hear of the outage.
	barrierMax = 60_000
	// matchCacheMax bounds the topics whose matches a worker remembers.
	matchCacheMax = 4096
)

// SlowConsumer is what happens to a session whose outbox is full.
type SlowConsumer uint8

const (
	Disconnect SlowConsumer = iota // the session is closed
	// events are dropped and counted; a reply that does not fit closes the session all the same
	Drop
)

// Limits bounds what one worker and its sessions may use. A zero field means its default.
type Limits struct {
	HelloBytes     int           // largest message before WELCOME
	MessageBytes   int           // largest message after it
	HelloTimeout   time.Duration // from the connection's opening to HELLO
	GoodbyeTimeout time.Duration // from our GOODBYE to the client's
	PauseMax       time.Duration // how long a publisher waits for one slow receiver
	Sessions       int           // per worker, connections before HELLO included
	Subscriptions  int           // per session
	Registrations  int           // per session
	Calls          int           // pending, per calling session
	Invocations    int           // pending, per called session
	Waiting        int           // unanswered SUBSCRIBE and REGISTER, per session, before it is not read any more
	Testaments     int           // per session
	TestamentBytes int           // of a session's testaments together
	Rate, Burst    int           // see SessionLimits; zero: there is none
	// that a session may be held up for its rate at a stretch before it is closed; zero: it is slowed, never
	// closed
	RateGrace    time.Duration
	SlowConsumer SlowConsumer
	// InlineConversionBytes is the largest payload that is converted on the loop.
	InlineConversionBytes int
	// HeldBytes bounds the output that waits for conversions, up to maxHeldOutputBytes.
	HeldBytes int
	// SkipSlowLinks makes publishers keep their pace when a link is full. The link then drops events.
	SkipSlowLinks bool
}

func (l Limits) withDefaults() Limits {
	orInt := func(v *int, d int) {
		if *v == 0 {
			*v = d
		}
	}
	orTime := func(v *time.Duration, d time.Duration) {
		if *v == 0 {
			*v = d
		}
	}
	orInt(&l.HelloBytes, defaultHelloBytes)
	orInt(&l.MessageBytes, defaultMessageBytes)
	orTime(&l.HelloTimeout, defaultHelloTimeout)
	orTime(&l.GoodbyeTimeout, defaultGoodbyeTimeout)
	orTime(&l.PauseMax, defaultPauseMax)
	orInt(&l.Sessions, defaultSessions)
	orInt(&l.Subscriptions, defaultSubscriptions)
	orInt(&l.Registrations, defaultRegistrations)
	orInt(&l.Calls, defaultCalls)
	orInt(&l.Invocations, defaultInvocations)
	orInt(&l.Waiting, defaultWaiting)
	orInt(&l.Testaments, defaultTestaments)
	orInt(&l.TestamentBytes, defaultTestamentBytes)
	orInt(&l.InlineConversionBytes, defaultInlineConversionBytes)
	orInt(&l.HeldBytes, maxHeldOutputBytes)
	l.HeldBytes = min(l.HeldBytes, maxHeldOutputBytes)
	return l
}

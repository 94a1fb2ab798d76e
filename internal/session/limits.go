package session

import "time"

// The defaults of Limits.
const (
	defaultMaxHelloBytes      = 64 << 10         // large enough for a HELLO with a certificate
	defaultMaxMessageBytes    = 16 << 20         // the largest message size that RawSocket can announce
	defaultHelloTimeout       = 10 * time.Second // long enough for a login over a slow mobile network
	defaultGoodbyeTimeout     = 2 * time.Second  // long enough for a round trip behind queued events
	defaultMaxPause           = 50 * time.Millisecond
	defaultMinReadRate        = 512 << 10
	defaultMaxSessions        = 1 << 22  // sessions per worker; each takes 200 bytes in the session table
	defaultMaxSubscriptions   = 1 << 16  // subscriptions per session
	defaultMaxRegistrations   = 1 << 16  // registrations per session
	defaultMaxCalls           = 1 << 14  // pending calls per calling session
	defaultMaxPageCalls       = 128      // pending calls per page; a Go client runs 1,024 handlers for all callers
	defaultMaxInvocations     = 1 << 16  // pending invocations per callee session, from all callers
	defaultMaxPendingRequests = 1 << 12  // see Limits.Waiting
	defaultMaxTestaments      = 16       // testaments per session
	defaultMaxTestamentBytes  = 64 << 10 // the total size of a session's testaments, which every node stores

	// defaultInlineConversionBytes is the default size of the largest payload that is transcoded on
	// the event loop rather than in the background. Transcoding that much takes about 3 ms. Events
	// in replay buffers never exceed this size.
	defaultInlineConversionBytes = 256 << 10
)

const (
	// maxPausedSenders limits how many senders can be paused for the congested receivers of one
	// worker. Further senders are not paused, so their messages are queued until the receiver's
	// outbox is full.
	maxPausedSenders = 1 << 16
	// MaxReusedArenaBytes is the largest arena that the next step reuses. A larger one is dropped,
	// so that the memory for a burst of large messages is freed again.
	MaxReusedArenaBytes = 1 << 20
	// maxBarrierMillis bounds options.x_barrier. A longer wait would only hide an outage from the
	// client.
	maxBarrierMillis = 60_000
	// minQueueBytes is the lowest effective Limits.QueueBytes. It exceeds what one session can hold
	// in any queue.
	minQueueBytes = 2 << 20
	// MaxCachedTopics bounds the topics whose matches a worker caches.
	MaxCachedTopics = 4096
)

// SlowConsumer is the policy for a session whose outbox is full.
type SlowConsumer uint8

const (
	Disconnect SlowConsumer = iota // the session is closed
	// events are dropped and counted; a reply that does not fit still closes the session
	DropEvents
)

// Limits bounds the resources of one worker and its sessions. A zero field selects its default.
type Limits struct {
	HelloBytes     int           // the size of the largest message accepted before WELCOME
	MessageBytes   int           // the size of the largest message accepted after WELCOME
	HelloTimeout   time.Duration // the time allowed from the opening of a connection to WELCOME
	GoodbyeTimeout time.Duration // the time allowed for a client to reply to the router's GOODBYE
	PauseMax       time.Duration // the longest time that a sender is paused for a congested receiver that reads nothing

	Sessions       int // the most sessions per worker, including connections before HELLO
	Subscriptions  int // the most subscriptions per session
	Registrations  int // the most registrations per session
	Calls          int // the most pending calls per calling session
	PageCalls      int // replaces Calls for the pages of an embedding program
	Invocations    int // the most pending invocations per callee session
	Waiting        int // the pending table changes, or acknowledgements, at which a session is paused
	Testaments     int // the most testaments per session
	TestamentBytes int // the maximum total size of a session's testaments

	// a session's rate limit in messages per second, and its burst size in messages; a Rate of 0
	// means no limit
	Rate, Burst int
	// RateGrace is how long a session may keep exceeding its rate limit before the session is
	// closed. If RateGrace is zero, sessions are only throttled.
	RateGrace    time.Duration
	SlowConsumer SlowConsumer

	// InlineConversionBytes is the size of the largest payload that is transcoded on the event
	// loop. Larger ones are transcoded in the background.
	InlineConversionBytes int
	// HeldBytes limits the output that waits behind payloads which are being transcoded in the
	// background. It is capped at maxHeldOutputBytes.
	HeldBytes int
	// QueueBytes caps each of the worker's queues and pools that otherwise has a fixed size in
	// bytes. 0 means no cap.
	QueueBytes int

	// MinReadRate is the default of route.SessionLimits.MinReadRate.
	MinReadRate int
	// SkipSlowLinks prevents a full link from pausing publishers. The link then drops events.
	SkipSlowLinks bool
	// SkipLatePeers makes publishers wait for a late peer only in a transfer, and kept
	// subscriptions and history reads not at all.
	SkipLatePeers bool
}

// QueueSize returns the size of a queue or pool that has maxBytes on a node with enough memory.
func (l *Limits) QueueSize(maxBytes int) int {
	if l.QueueBytes == 0 {
		return maxBytes
	}
	return min(maxBytes, max(l.QueueBytes, minQueueBytes))
}

func (l Limits) withDefaults() Limits {
	setDefaultInt := func(v *int, d int) {
		if *v == 0 {
			*v = d
		}
	}
	setDefaultDuration := func(v *time.Duration, d time.Duration) {
		if *v == 0 {
			*v = d
		}
	}

	setDefaultInt(&l.HelloBytes, defaultMaxHelloBytes)
	setDefaultInt(&l.MessageBytes, defaultMaxMessageBytes)
	setDefaultDuration(&l.HelloTimeout, defaultHelloTimeout)
	setDefaultDuration(&l.GoodbyeTimeout, defaultGoodbyeTimeout)
	setDefaultDuration(&l.PauseMax, defaultMaxPause)
	setDefaultInt(&l.MinReadRate, defaultMinReadRate)
	setDefaultInt(&l.Sessions, defaultMaxSessions)
	setDefaultInt(&l.Subscriptions, defaultMaxSubscriptions)
	setDefaultInt(&l.Registrations, defaultMaxRegistrations)
	setDefaultInt(&l.Calls, defaultMaxCalls)
	setDefaultInt(&l.PageCalls, defaultMaxPageCalls)
	setDefaultInt(&l.Invocations, defaultMaxInvocations)
	setDefaultInt(&l.Waiting, defaultMaxPendingRequests)
	setDefaultInt(&l.Testaments, defaultMaxTestaments)
	setDefaultInt(&l.TestamentBytes, defaultMaxTestamentBytes)
	setDefaultInt(&l.InlineConversionBytes, defaultInlineConversionBytes)
	setDefaultInt(&l.HeldBytes, maxHeldOutputBytes)

	l.HeldBytes = min(l.HeldBytes, maxHeldOutputBytes)
	return l
}

// MetaQueryTimeout bounds the wait for the cluster loop's response, so that no caller waits
// forever. It is far longer than a lagging cluster loop needs.
const MetaQueryTimeout = 5 * time.Second

// MaxTimeoutMillis caps CALL.Options.timeout, so that adding it to a clock reading cannot overflow.
// It is about 35 years.
const MaxTimeoutMillis = 1 << 40

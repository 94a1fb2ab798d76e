package bench

import (
	"context"
	"fmt"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// The values of Config.Flow, which selects the kind of load test.
const (
	PubSub  = "pubsub"  // publishers and subscribers
	RPC     = "rpc"     // callers and callees that echo
	Connect = "connect" // join and leave repeatedly
	Idle    = "idle"    // many idle sessions, each of which receives one event at the end
)

const (
	// MinPayloadBytes is the smallest payload in bytes. It holds only the stamp with the message's
	// sender, sequence number and time.
	MinPayloadBytes = stampBytes
	// MaxPayloadBytes leaves space for the header within the largest message that a router accepts
	// (16 MiB).
	MaxPayloadBytes = 15 << 20
	// MaxInFlight is the maximum number of messages that one sender may have sent without a
	// response. It also applies with Config.Rate. Tracking one such message takes 16 bytes.
	MaxInFlight = 4096
	// MaxSessions is the maximum number of sessions that one load generator opens.
	MaxSessions = 1_000_000
	// maxSenderReceiverPairs limits the number of sender-receiver pairs that share a topic or
	// procedure. Tracking the sequence numbers of one pair takes 40 bytes.
	maxSenderReceiverPairs = 4_000_000
	// MaxRate is the largest Config.Rate: one message per nanosecond, which is more than one
	// process can send.
	MaxRate = 1e9
)

// Config describes a load test. Fields are required unless their comment gives a default.
type Config struct {
	// Flow is the kind of test: PubSub, RPC, Connect or Idle.
	Flow string
	// the URLs, realm, serializer and credentials; sessions are assigned to the URLs round-robin
	Client       client.Config
	ReceiverURLs []string      // the URLs for subscribers and callees; nil means Client.URLs
	Duration     time.Duration // the length of the measured period
	Warmup       time.Duration // how long the load runs before the measured period; may be 0
	// the total messages, calls or connects per second (open loop); 0 sends as fast as responses
	// arrive (closed loop)
	Rate         float64
	Senders      int // the number of publishers or callers
	Receivers    int // the number of subscribers or callees
	Topics       int // the number of topics in the PubSub test; sender i and receiver i use topic i modulo Topics
	Sessions     int // the number of sessions in the Idle test
	Concurrency  int // the number of sessions that are opened concurrently
	PayloadBytes int // the size of a message's argument in bytes
	InFlight     int // the number of messages that each sender has in flight if Rate is 0
	// Acknowledge requests PUBLISHED for each publication. A publication then counts as in flight
	// until PUBLISHED arrives, instead of until all subscribers have received it.
	Acknowledge        bool
	SharedRegistration bool // all callees share one round-robin procedure, instead of registering one each
	// subscribers use kept subscriptions (x_keep) and receive positions, as the client libraries do
	KeptSubscriptions bool
	Once              bool // publishers number their publications (x_once); requires Acknowledge
	// TableRows, if above 0, replaces the string of PayloadBytes bytes with a document that has
	// this many rows: see [OrdersPayload].
	TableRows int
	// ReceiverSerializer is the serializer of subscribers and callees. 0 means Client.Serializer.
	ReceiverSerializer wamp.Serializer
	// Dial, if set, opens the sessions of pubsub and rpc with a protocol other than WAMP. Client
	// then provides only the URLs, and the serializer for TableRows.
	Dial             func(ctx context.Context, url string) (Session, error)
	PIDs             []int          // router processes whose CPU time and memory are reported (Linux only); may be nil
	Progress         func(Progress) // called every ProgressInterval, on its own goroutine; may be nil
	ProgressInterval time.Duration  // the interval between calls of Progress; 0 means one second
}

// Progress is a snapshot of a running test.
type Progress struct {
	Phase    string // the test's current phase, such as "opening", "warming up", "measuring" or "draining"
	Elapsed  time.Duration
	Sessions uint64
	Sent     uint64
	Received uint64
	P50, P99 time.Duration // the median and the 99th percentile of the latencies so far
}

// Check validates the configuration. Its errors name the flags of `kleeblatt bench`.
func (c *Config) Check() error {
	checkRange := func(name string, v, lowest, highest int) error {
		if v < lowest || v > highest {
			return fmt.Errorf("--%s %d is out of range: use a number from %d to %d", name, v, lowest, highest)
		}
		return nil
	}

	switch {
	case c.Duration <= 0:
		return fmt.Errorf("--duration %v must be greater than 0", c.Duration)
	case c.Warmup < 0:
		return fmt.Errorf("--warmup %v cannot be negative", c.Warmup)
	case c.Rate < 0 || c.Rate > MaxRate || c.Rate != c.Rate:
		return fmt.Errorf("--rate %v is out of range: use a number from 0 to %v", c.Rate, float64(MaxRate))
	}
	if err := checkRange("clients", c.Concurrency, 1, MaxSessions); err != nil {
		return err
	}

	switch c.Flow {
	case Connect:
		return nil
	case Idle:
		return checkRange("sessions", c.Sessions, 1, MaxSessions)
	case PubSub, RPC:
		return c.checkTraffic(checkRange)
	}
	return fmt.Errorf("unknown test %q: use pubsub, rpc, connect or idle", c.Flow)
}

func (c *Config) checkTraffic(checkRange func(string, int, int, int) error) error {
	senders := "publishers"
	receivers := "subscribers"
	minReceivers := 0
	if c.Flow == RPC {
		senders = "callers"
		receivers = "callees"
		minReceivers = 1
	}

	for _, err := range []error{
		checkRange(senders, c.Senders, 1, MaxSessions),
		checkRange(receivers, c.Receivers, minReceivers, MaxSessions),
		checkRange("payload", c.PayloadBytes, MinPayloadBytes, MaxPayloadBytes),
		checkRange("in-flight", c.InFlight, 1, MaxInFlight),
	} {
		if err != nil {
			return err
		}
	}

	hasTooManyTopics := c.Topics > c.Senders || (c.Receivers > 0 && c.Topics > c.Receivers)
	switch {
	case c.Flow == PubSub && (c.Topics < 1 || hasTooManyTopics):
		return fmt.Errorf("--topics %d: each topic needs a publisher and a subscriber", c.Topics)
	case c.Flow == PubSub && c.Receivers == 0 && !c.Acknowledge && c.Rate == 0:
		return fmt.Errorf("without subscribers, use --ack or --rate to pace the publishers")
	case c.Flow == RPC && !c.SharedRegistration && c.Receivers > c.Senders:
		return fmt.Errorf("--callees %d: some callees would be idle, because each caller calls only one callee. Use "+
			"more callers, or --shared", c.Receivers)
	case c.senderReceiverPairCount() > maxSenderReceiverPairs:
		return fmt.Errorf("%d pairs of %s and %s exceed the maximum of %d: use more topics or fewer sessions",
			c.senderReceiverPairCount(), senders, receivers, maxSenderReceiverPairs)
	}
	return nil
}

// topicOrProcedureCount returns the number of topics or procedures.
func (c *Config) topicOrProcedureCount() int {
	switch {
	case c.Flow == PubSub:
		return c.Topics
	case c.SharedRegistration:
		return 1
	}
	return c.Receivers
}

// senderReceiverPairCount returns an upper bound for the number of sender-receiver pairs that share
// a topic or procedure.
func (c *Config) senderReceiverPairCount() int {
	g := c.topicOrProcedureCount()
	return (c.Senders + g - 1) / g * c.Receivers
}

// groupSize returns how many of n sessions are in group g, if session i is in group i modulo
// groups.
func groupSize(n, g, groups int) int { return (n - g + groups - 1) / groups }

package gossip

import (
	"time"

	"kleeblatt/crdt"
)

// The defaults of Config.
const (
	// matches how long a disconnected link stores its unacknowledged frames
	defaultHideAfter             = 30 * time.Second
	defaultDigestCompareInterval = time.Second // a lost delta is detected within about a second
	// defaultRequestTimeout is long enough for a slow wide-area round trip with 1 MiB of data. When
	// it expires, the request for missing changes is sent to another node.
	defaultRequestTimeout = 2 * time.Second
	// gives a delta from the set's owner time to arrive before missing changes are requested
	defaultDelayBeforeFetch = 250 * time.Millisecond
	// limits how fast two processes with the same node name can replace each other's incarnation
	defaultMinIncarnationInterval = time.Second
	// keeps control frames from delaying the messages that share the link
	defaultMaxFrameBytes = 64 << 10
	// defaultMaxBufferedDeltaBytes equals the size of the sender's change log. Beyond that size,
	// requesting the changes again is no more expensive than buffering them.
	defaultMaxBufferedDeltaBytes = 1 << 20
	defaultMaxKnownNodes         = 256 // four times the size of the largest tested cluster
	// long enough that peers do not end a node's sessions during a restart or a brief outage
	defaultLeaveGrace = 30 * time.Second
	// a peer that returns within this time does not have to resend its whole set
	defaultAbsentSetRetention = 10 * time.Minute
	// applying one element takes about 3 µs, so this limit keeps a loop iteration at about 3 ms
	defaultElementsPerStep   = 1024
	defaultMaxAbsentSetBytes = 64 << 20 // enough for about half a million elements of absent peers
)

const (
	// NameBytesMax is the maximum length of a node name. It matches the DNS limit on host names.
	NameBytesMax = 255
	// DigestBytesMax is the maximum output of AppendDigest, which must fit in a probe response
	// alongside SWIM's own data.
	DigestBytesMax = 512
	// snapshotChunksPerRequest is the number of snapshot chunks that a peer sends for one request.
	// That is 1 MiB per round trip, or 12 round trips for 200,000 elements.
	snapshotChunksPerRequest = 16
	// The timeout of a snapshot transfer grows by one second for every entriesPerExtraTimeoutSecond
	// entries that have arrived, up to maxExtraSnapshotTimeout. The sum of maxExtraSnapshotTimeout
	// and defaultRequestTimeout stays below servedSnapshotTTL.
	entriesPerExtraTimeoutSecond = 50_000
	maxExtraSnapshotTimeout      = 7 * time.Second
	// maxServedSnapshots limits how many snapshots the node holds at once for peers that are
	// fetching them. Peers that fetch the same set share one snapshot.
	maxServedSnapshots = 4
	// servedSnapshotTTL is how long a snapshot that peers are fetching is held after the last
	// request for it.
	servedSnapshotTTL = int64(10 * time.Second)
	// maxSummariesPerFrame limits the number of sets whose version and hash one frame reports. Each
	// takes at least 20 bytes.
	maxSummariesPerFrame = 4096
	// reconnectGrace is how long a link may be down before SWIM's report of a failure takes effect.
	// After a partition has healed, such a report can be outdated, while links move from relays to
	// direct connections. Calls wait as long for a link.
	reconnectGrace = 250 * time.Millisecond
	// maxEpoch is the highest accepted epoch. It is far above the wall clock in milliseconds, and
	// far enough below the integer limit that a higher epoch always exists.
	maxEpoch = 1 << 62
)

// Config configures a [Machine]. A zero duration or limit selects the default.
type Config struct {
	Name        string      // the local node's name
	Incarnation Incarnation // the local node's incarnation
	// Rand is the caller's seeded source of randomness, used for nonces, jitter and peer selection.
	Rand func() uint64

	// HideAfter is how long the link to a peer may be down or silent before the node stops routing
	// to that peer.
	HideAfter time.Duration
	// CompareEvery is the interval between digest comparisons with each linked peer.
	CompareEvery time.Duration
	// Told specifies that link heartbeats carry the digest and that the caller passes it in as
	// InDigest. The machine then sends no digest frames of its own.
	Told bool
	// AskTimeout is how long a request for missing changes may stall before it goes to another
	// peer.
	AskTimeout time.Duration
	// AskGrace is how long the node waits before it requests missing changes of a set whose owner
	// is linked to it. The owner has probably sent those changes already.
	AskGrace time.Duration
	// RebirthEvery is the minimum interval between new incarnations of the local node.
	RebirthEvery time.Duration
	// LeaveGrace is how long a peer may stay [Hidden] before it becomes [Gone] and its sessions
	// end.
	LeaveGrace time.Duration
	// Retain is how long the replica of a peer's set is stored after routing to the peer has
	// stopped. LeaveGrace applies instead if it is longer.
	Retain time.Duration

	// FrameBytes limits the size of a control frame. A frame with a single large element may exceed
	// it by the size of that element.
	FrameBytes int
	// BufferedBytes limits, for each set, the total size of the buffered deltas that have arrived
	// out of order. During the transfer of a snapshot that is larger than this limit, the limit
	// rises to the size of the snapshot.
	BufferedBytes int
	// Nodes limits the number of peer names that are remembered, along with their sets and
	// tombstones.
	Nodes int
	// Portion limits the number of elements for which one Step emits routing table updates. The
	// rest follow in later steps.
	Portion int
	// LogOps limits the number of changes in each set's log, up to crdt.LogOpsMax. A replica that
	// is further behind receives a snapshot.
	LogOps int
	// RetainBytes limits the total size of the sets of peers in the state [Gone]. The sets of the
	// peers that have been absent longest are dropped first.
	RetainBytes int
}

func (c Config) withDefaults() Config {
	setDurationIfZero := func(v *time.Duration, d time.Duration) {
		if *v == 0 {
			*v = d
		}
	}
	setIntIfZero := func(v *int, d int) {
		if *v == 0 {
			*v = d
		}
	}

	setDurationIfZero(&c.HideAfter, defaultHideAfter)
	setDurationIfZero(&c.CompareEvery, defaultDigestCompareInterval)
	setDurationIfZero(&c.AskTimeout, defaultRequestTimeout)
	setDurationIfZero(&c.AskGrace, defaultDelayBeforeFetch)
	setDurationIfZero(&c.RebirthEvery, defaultMinIncarnationInterval)
	setDurationIfZero(&c.LeaveGrace, defaultLeaveGrace)
	setDurationIfZero(&c.Retain, defaultAbsentSetRetention)

	setIntIfZero(&c.FrameBytes, defaultMaxFrameBytes)
	setIntIfZero(&c.BufferedBytes, defaultMaxBufferedDeltaBytes)
	setIntIfZero(&c.Nodes, defaultMaxKnownNodes)
	setIntIfZero(&c.RetainBytes, defaultMaxAbsentSetBytes)
	setIntIfZero(&c.LogOps, crdt.LogOpsMax)
	setIntIfZero(&c.Portion, defaultElementsPerStep)
	return c
}

// newSet returns an empty set whose log has the configured limit.
func (c *Config) newSet(l Incarnation) *crdt.Part {
	p := crdt.NewPart(l)
	p.BoundLog(c.LogOps)
	return p
}

// digestRootBytes is the size of a digest that consists of only the root hash.
const digestRootBytes = crdt.HashBytes

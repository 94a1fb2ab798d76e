package alarm

import (
	"net/netip"
	"time"
)

// Facts are what a node knows of itself and its cluster at one moment.
type Facts struct {
	Now   time.Time
	Name  string // of the node that looks
	Nodes []Node // the others, in order of their names
	// Advertised is the gossip address that the node advertises.
	Advertised string
	// Ending means that the node shuts down and has no clients left. It raises no new alarms then: nodes that stop
	// together close their links before each has received the others' goodbye.
	Ending bool

	SilentSeeds   []string          // configured seeds at which no node answers
	UnusableSeeds map[string]string // why a seed file cannot be used, or a name does not resolve
	Refused       []Count           // clients that were turned away since the start, by the limit that was reached
	Slow          uint64            // clients disconnected, and events not sent, because the client did not read fast enough
	Plugins       []Count           // messages that they failed to judge, by plugin
	Certificates  []Certificate
	ReloadError   string // why the last reload changed nothing; "" if it did

	// The failed calls and all recent calls of the worst procedure, if a high share of them fail.
	FailingCalls, FailingOf uint64
	SomeCallsFail           bool // a procedure fails at least half that share, however few calls that is

	Limited []Count // requests refused or slowed and data dropped since the start, by limit
	Budgets []Budget

	LoginsThrottled  uint64       // logins refused since the start because too many had failed
	ThrottledAddress netip.Prefix // of the last one

	Connections, ConnectionsMax int // open ones, and for how many there are file descriptors; 0: not known
	Memory, MemoryMax           uint64

	DiskLag       time.Duration // the age of the oldest uncommitted change, if the disk is behind; else 0
	DiskError     string        // why the last commit has failed
	DiskDelays    uint64        // how often the disk has fallen behind since the start
	StoreSetAside string        // why the store was set aside, if that was recently

	TokenKeyFiles []BadFile // files of jwt.keys that cannot be used
	TokenKeyURLs  []BadURL  // key and discovery URLs whose last fetch failed

	KeylessIssuers []string // token issuers for which the node has no key at all
}

// BadFile is a file that the node cannot use.
type BadFile struct{ Path, Reason string }

// BadURL is a URL from which the node cannot fetch keys.
type BadURL struct {
	URL, Reason string
	HasKeys     bool // from an earlier fetch
}

// Node is another node of the cluster.
type Node struct {
	Name     string
	State    State
	Since    time.Time // of that state; may be zero for Unknown
	Why      string    // there is no link to it; "" if that is not known
	Sessions int       // that it had when it was last heard of
	Apart    []string  // nodes that it does not reach directly, although this node reaches them

	HoldsHistory bool // it is absent and may have events, so reads of histories with per_topic are incomplete

	Advertised string // its gossip address
	// NeverProbed means that no gossip probe of its current incarnation has had a response, although there was
	// time for several.
	NeverProbed bool
	NeverLinked bool // no link to its current incarnation has been up

	SlowLink bool   // the link to it has been full for most of the last seconds
	Dropped  uint64 // events for it, because its link was full

	ClockAhead time.Duration // how far its clock is ahead of ours, if that matters; else 0
	Differs    []string      // settings that should be equal on all nodes and are not
}

// State is how a node stands to the one that looks.
type State uint8

const (
	Reached   State = iota // messages go to it
	Joining                // it is a new member, and about to be linked
	CutOff                 // it does not answer, and may live behind a cut or on a busy machine
	Crashed                // its host answers, and its process is gone
	Left                   // it said goodbye
	Forgotten              // an operator, or another node at its address, has said that it will not come back
	Unknown                // only the roll of the histories still expects it
)

// Count is a number under a label.
type Count struct {
	Label string
	Value uint64
}

// Certificate is one that the node uses.
type Certificate struct {
	Use  string // "cert", "link_cert" …: the key of the configuration
	Ends time.Time
}

// Budget is a node-wide memory budget, in bytes.
type Budget struct {
	Name        string // the configuration key
	Used, Limit uint64
	OfPeer      bool // the limit is that of another node, which is lower than this node's
}

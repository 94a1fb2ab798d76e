package route

// Limit identifies a limit that a client can reach.
type Limit uint8

// The limits. NoLimit means that none was reached.
const (
	NoLimit Limit = iota
	LimitSubscriptions
	LimitRegistrations
	LimitCalls
	LimitInvocations
	LimitTestaments
	LimitTestamentBytes
	LimitRealms
	LimitTables
	LimitRetainedEvents
	LimitRetainedBytes
	LimitRetainedTotal
	LimitRetainedTombstones
	LimitRetainedEventSize // the size of one retained event; not configurable
	// the node's last free connections, which are reserved for users and realms with few sessions
	LimitConnections
	LimitCallouts
	LimitMetaCalls
	LimitLists
	LimitBarriers
	LimitDelayedEvents
	LimitCallData // the call data that a worker stores; not configurable
	// the limit on pausing a callee whose caller reads progressive results slowly; not configurable
	LimitSlowCaller
	numLimitKinds
)

// LimitCounts counts how often each limit was reached. Its length is part of the released API, so a
// new limit is an ExtraLimit.
type LimitCounts [numLimitKinds]uint64

var limitNames = [numLimitKinds]string{
	"", "limits.subscriptions", "limits.registrations", "limits.calls", "limits.invocations", "limits.testaments",
	"limits.testament_bytes", "limits.realms", "limits.tables_total", "limits.retained_events", "limits.retained_bytes",
	"limits.retained_total", "limits.retained_tombstones", "retained event size",
	"limits.connections", "pending authentication requests", "pending meta calls", "pending lists",
	"pending barriers and claims", "delayed events", "stored call data", "the pause for a slow caller",
}

// String returns the limit's configuration key.
func (l Limit) String() string { return limitNames[l] }

// Add adds the counts of o.
func (c *LimitCounts) Add(o *LimitCounts) {
	for l, n := range o {
		c[l] += n
	}
}

// ExtraLimit identifies a limit that LimitCounts has no place for. To add one, give it a constant
// and a name. The metric and the alarm then include it.
type ExtraLimit uint8

// The extra limits.
const (
	ExtraLimitSyncedHistoryBytes ExtraLimit = iota
	ExtraLimitWithheldAcks
	ExtraLimitRate
	ExtraLimitMessage
	ExtraLimitBody
	ExtraLimitOutboxTotal
	ExtraLimitCompressors
	ExtraLimitKeptBytes
	ExtraLimitHistoryBytes
	ExtraLimitHistoryEventSize
	ExtraLimitNewest
	ExtraLimitHistoryReads
	ExtraLimitClearedHistories
	ExtraLimitTableTransfer
	ExtraLimitRealmRevocations
	ExtraLimitAllRevocations
	ExtraLimitLinkTotal
	numExtraLimits
)

var extraLimitNames = [numExtraLimits]string{
	ExtraLimitSyncedHistoryBytes: "limits.synced_history_bytes",
	ExtraLimitWithheldAcks:       "publications waiting for disks",
	ExtraLimitRate:               "limits.rate",
	ExtraLimitMessage:            "limits.message",
	ExtraLimitBody:               "limits.body",
	ExtraLimitOutboxTotal:        "limits.outbox_total",
	ExtraLimitCompressors:        "limits.compressors",
	ExtraLimitKeptBytes:          "limits.kept_bytes",
	ExtraLimitHistoryBytes:       "limits.history_bytes",
	ExtraLimitHistoryEventSize:   "event in a history",
	ExtraLimitNewest:             "x_newest per session",
	ExtraLimitHistoryReads:       "history reads",
	ExtraLimitClearedHistories:   "cleared histories",
	ExtraLimitTableTransfer:      "changes during a table transfer",
	ExtraLimitRealmRevocations:   "revocations per realm",
	ExtraLimitAllRevocations:     "revocations of all realms",
	ExtraLimitLinkTotal:          "limits.link_total",
}

// String returns the limit's configuration key, or a description if it has none.
func (l ExtraLimit) String() string { return extraLimitNames[l] }

// ExtraLimitCounts counts how often each extra limit was reached. Keep it in unexported fields, so
// that its length does not become part of the released API.
type ExtraLimitCounts [numExtraLimits]uint64

// Add adds the counts of o.
func (c *ExtraLimitCounts) Add(o *ExtraLimitCounts) {
	for l, n := range o {
		c[l] += n
	}
}

package route

// Limit identifies a limit that a client can reach. To add one, give it a constant and a name. The
// metric and the alarm then include it.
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
	LimitSyncedHistoryBytes
	LimitWithheldAcks
	LimitRate
	LimitMessage
	LimitBody
	LimitOutboxTotal
	LimitCompressors
	LimitKeptBytes
	LimitHistoryBytes
	LimitHistoryEventSize
	LimitNewest
	LimitHistoryReads
	LimitClearedHistories
	LimitTableTransfer
	LimitRealmRevocations
	LimitAllRevocations
	LimitLinkTotal
	numLimitKinds
)

// LimitCounts counts how often each limit was reached.
type LimitCounts [numLimitKinds]uint64

var limitNames = [numLimitKinds]string{
	LimitSubscriptions:      "limits.subscriptions",
	LimitRegistrations:      "limits.registrations",
	LimitCalls:              "limits.calls",
	LimitInvocations:        "limits.invocations",
	LimitTestaments:         "limits.testaments",
	LimitTestamentBytes:     "limits.testament_bytes",
	LimitRealms:             "limits.realms",
	LimitTables:             "limits.tables_total",
	LimitRetainedEvents:     "limits.retained_events",
	LimitRetainedBytes:      "limits.retained_bytes",
	LimitRetainedTotal:      "limits.retained_total",
	LimitRetainedTombstones: "limits.retained_tombstones",
	LimitRetainedEventSize:  "retained event size",
	LimitConnections:        "limits.connections",
	LimitCallouts:           "pending authentication requests",
	LimitMetaCalls:          "pending meta calls",
	LimitLists:              "pending lists",
	LimitBarriers:           "pending barriers and claims",
	LimitDelayedEvents:      "delayed events",
	LimitCallData:           "stored call data",
	LimitSlowCaller:         "the pause for a slow caller",
	LimitSyncedHistoryBytes: "limits.synced_history_bytes",
	LimitWithheldAcks:       "publications waiting for disks",
	LimitRate:               "limits.rate",
	LimitMessage:            "limits.message",
	LimitBody:               "limits.body",
	LimitOutboxTotal:        "limits.outbox_total",
	LimitCompressors:        "limits.compressors",
	LimitKeptBytes:          "limits.kept_bytes",
	LimitHistoryBytes:       "limits.history_bytes",
	LimitHistoryEventSize:   "event in a history",
	LimitNewest:             "x_newest per session",
	LimitHistoryReads:       "history reads",
	LimitClearedHistories:   "cleared histories",
	LimitTableTransfer:      "changes during a table transfer",
	LimitRealmRevocations:   "revocations per realm",
	LimitAllRevocations:     "revocations of all realms",
	LimitLinkTotal:          "limits.link_total",
}

// String returns the limit's configuration key, or a description if it has none.
func (l Limit) String() string { return limitNames[l] }

// Add adds the counts of o.
func (c *LimitCounts) Add(o *LimitCounts) {
	for l, n := range o {
		c[l] += n
	}
}

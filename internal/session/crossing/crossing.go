package crossing

// Wait is the reason for which a session's later messages wait, or its output does.
type Wait uint8

// The reasons to wait.
const (
	NoWait Wait = iota
	ForSubscriptions
	ForAuthorizer
	ForRetention // of a publication with x_retain_required
	ForLogin
	ForNearPeers // a response waits behind a gate
	WaitCount
)

func (w Wait) String() string {
	return [WaitCount]string{"nothing", "subscriptions", "authorizer", "retention", "login", "near peers"}[w]
}

// Obstacle is a limit that a session reaches, or the reason for which it is paused.
type Obstacle uint8

// The limits, and then the reasons to pause.
const (
	Oversized Obstacle = iota
	Malformed
	Truncated
	FullInbox
	BackedUpReplay

	Rate
	LocalReceiver
	RemoteReceiver
	FullLink
	Overload
	Conversion
	SlowCaller
	Proposals
	Acks
	Chunks
	MetaCall
	HistoryRead
	LoneDrain
	ObstacleCount
)

func (o Obstacle) String() string {
	return [ObstacleCount]string{
		"size limit", "malformed payload", "truncated message", "full inbox", "backed-up replay",
		"rate limit", "local receiver", "remote receiver", "full link", "overloaded loop", "conversion",
		"slow caller", "table changes", "acknowledgements", "chunks", "large meta call", "history read", "lone drain",
	}[o]
}

// Counts holds how often each wait has met each obstacle.
type Counts [WaitCount][ObstacleCount]uint64

// Add adds other to c.
func (c *Counts) Add(other *Counts) {
	for w := range other {
		for o, count := range other[w] {
			c[w][o] += count
		}
	}
}

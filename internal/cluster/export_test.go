package cluster

const (
	DefaultLeaveGrace  = defaultLeaveGrace
	DefaultResumeGrace = defaultResumeGrace
	MaxMetaEvents      = maxMetaEvents
	MaxSweep           = maxSweep
	RealmIdleTime      = realmIdleTime
	RealmSweepEvery    = realmSweepEvery
)

// Partitioned returns the peers that were last published as cut off.
func (c *Cluster) Partitioned() []string { return c.partition.names }

// Kept returns the entries that stay in the tables while the peer is hidden.
func (m *Member) Kept() []string { return m.hiding.kept }

// Stale returns those of them that the peer has not sent again.
func (m *Member) Stale() map[string]struct{} { return m.hiding.stale }

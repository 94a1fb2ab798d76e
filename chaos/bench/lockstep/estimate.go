package lockstep

// Cost is the cost of one operation for all nodes together. Times are in microseconds of CPU time,
// and counts are exact.
type Cost struct {
	CPU          float64 // in the loops and the collector
	ClusterLoop  float64 // the part of one node's cluster loop
	ClientWrites float64
	LinkWrites   float64
	LinkBytes    float64
}

// The allowances for the work outside the loops come from profiles of real nodes, in microseconds.
// They are scaled to the present machine by the time of a page load in the loops of a single node,
// which was referencePageLoad on theirs.
const (
	referencePageLoad = 135
	linkWriteTime     = 17
	clientWriteTime   = 9
)

// outsideTime is what a single node spends in the kernel, WebSocket framing and HTTP.
var outsideTime = map[Step]float64{LoadPages: 175, ClosePages: 25, PostEvents: 155, JoinRooms: 300, SendMessages: 107}

// Measurement is the costs of one cluster.
type Measurement struct {
	Config
	Costs map[Step]Cost
}

// Capacity estimates a cluster's rate relative to single, which is one node with one worker. One
// operation consists of all the steps. It assumes that each loop has a CPU, and that the workers
// have equal loads.
func Capacity(cluster, single Measurement, steps ...Step) float64 {
	return single.busiestLoop(single, steps) / cluster.busiestLoop(single, steps)
}

// busiestLoop returns the microseconds per operation of the loop that limits the rate.
func (m Measurement) busiestLoop(single Measurement, steps []Step) float64 {
	scale := single.Costs[LoadPages].CPU / referencePageLoad
	nodes := float64(m.Nodes)
	// The cluster loop writes to each peer at most once per round.
	mostLinkWrites := (nodes - 1) / nodes / float64(m.batch())

	var total, clusterLoop float64
	for _, step := range steps {
		cost := m.Costs[step]
		extraClientWrites := cost.ClientWrites - single.Costs[step].ClientWrites
		outside := outsideTime[step] + linkWriteTime*cost.LinkWrites + clientWriteTime*extraClientWrites

		total += cost.CPU + scale*outside
		clusterLoop += cost.ClusterLoop + scale*linkWriteTime*min(cost.LinkWrites/nodes, mostLinkWrites)
	}
	return max(total/nodes/float64(m.clientLoops()), clusterLoop)
}

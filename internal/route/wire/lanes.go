package wire

// A link carries several ordered streams, called lanes, which are numbered from 0 as in
// link.Input.Lane. The cluster loop and worker 0 share the first NumSharedLanes lanes. Each other
// worker has its own lane, which can move to a separate connection served by that worker's event
// loop.
const (
	NumSharedLanes = 4
	// MaxWorkerLanes is the maximum number of per-worker lanes in a link. Further workers share the
	// lanes of the first ones.
	MaxWorkerLanes = 11
)

// NumLanes returns the number of data lanes that a node with that many workers uses.
func NumLanes(workers int) int { return NumSharedLanes + min(workers-1, MaxWorkerLanes) }

// LaneOwnerWorker returns the index of the worker that owns the lane on which the given worker
// sends. The two differ only if there are more workers than lanes.
func LaneOwnerWorker(worker int) int {
	if worker <= MaxWorkerLanes {
		return worker
	}
	return 1 + (worker-1)%MaxWorkerLanes
}

// LaneOf returns the lane of a worker's frames.
func LaneOf(worker int) uint64 {
	if worker == 0 {
		return 0
	}
	return uint64(NumSharedLanes - 1 + LaneOwnerWorker(worker))
}

// RequestLane returns the lane for the request with this number, and for its response. That is
// never the lane of worker 0, whose backlog of events can outlast the timeout of any request.
func RequestLane(number uint64) uint64 { return 1 + number%(NumSharedLanes-1) }

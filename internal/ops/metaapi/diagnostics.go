package metaapi

import (
	"encoding/json"
	"time"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/route/wire"
)

// sessionInspectionTimeout is how long a peer may take to describe its sessions.
const sessionInspectionTimeout = 1200 * time.Millisecond

// The reasons for which a peer is missing from a response.
const (
	reasonUnreachable = "it is unreachable"
	reasonNoResponse  = "it did not respond"
)

// ClusterAdmin implements admin.Cluster.
type ClusterAdmin struct {
	// RunOnClusterLoop runs the given function on the cluster loop, and blocks until that function
	// calls its done callback. It returns the values that were passed to the callback.
	RunOnClusterLoop func(start func(s *Service, done func(int, error))) (int, error)
}

// FindSession implements admin.Cluster.
func (a ClusterAdmin) FindSession(id uint64) (admin.FoundSession, error) {
	return awaitOnClusterLoop(a, func(s *Service, done func(admin.FoundSession)) { s.DescribeSession(id, done) })
}

// DiagnoseDelivery implements admin.Cluster.
func (a ClusterAdmin) DiagnoseDelivery(q admin.VerdictQuery) (admin.Verdicts, error) {
	if err := validateTopic(q.Topic); err != nil {
		return admin.Verdicts{}, err
	}
	return awaitOnClusterLoop(a, func(s *Service, done func(admin.Verdicts)) { s.Verdicts(q, done) })
}

// ReloadAll implements admin.Cluster.
func (a ClusterAdmin) ReloadAll(by admin.Actor) (admin.ClusterReload, error) {
	return awaitOnClusterLoop(a, func(s *Service, done func(admin.ClusterReload)) { s.ReloadAll(by, done) })
}

func awaitOnClusterLoop[T any](a ClusterAdmin, start func(*Service, func(T))) (none T, err error) {
	var result T
	_, err = a.RunOnClusterLoop(func(s *Service, done func(int, error)) {
		start(s, func(r T) {
			result = r
			done(0, nil)
		})
	})
	if err != nil { // result must not be read here, because the cluster loop may still write to it
		return none, err
	}
	return result, nil
}

// jsonHandler returns a PeerRequestHandler that decodes a JSON request, passes it to serve, and
// encodes the response as JSON.
func jsonHandler[Q, R any](serve func(from string, request Q, respond func(R))) PeerRequestHandler {
	return func(from string, body []byte, respond func([]byte, bool)) {
		var request Q
		if json.Unmarshal(body, &request) != nil {
			respond(nil, false)
			return
		}

		serve(from, request, func(response R) {
			b, err := json.Marshal(response)
			respond(b, err == nil)
		})
	}
}

// requestFromAllNodes sends a JSON request to this node and all peers. It calls the function "each"
// with every decoded response, and finally calls done with the nodes that gave no valid response.
func requestFromAllNodes[R any](
	s *Service,
	kind wire.RequestKind,
	request any,
	timeout time.Duration,
	each func(node string, response R),
	done func([]admin.MissingPeer),
) {
	body, err := json.Marshal(request)
	if err != nil {
		panic("metaapi: cannot encode a request: " + err.Error())
	}

	missing := []admin.MissingPeer{}
	collect := func(node string, b []byte, err error) {
		var response R
		if err == nil && json.Unmarshal(b, &response) == nil {
			each(node, response)
		} else {
			missing = append(missing, admin.MissingPeer{Node: node, Reason: s.missingPeerReason(node)})
		}
	}

	join := machine.NewCompletionGroup(func() { done(missing) })
	join.Add()
	s.Handlers()[kind](s.config.NodeName, body, func(b []byte, ok bool) {
		collect(s.config.NodeName, b, wire.HandlerError(ok))
		join.Done()
	})

	peerRequest := peer.Request{Kind: kind, Body: body, To: peer.SelectAll, Timeout: timeout}
	peerRequest.GatherByName(s.cluster, collect, join.Done)
}

// missingPeerReason explains a failed request to an operator.
func (s *Service) missingPeerReason(node string) string {
	p, known := s.cluster.PeerInfo(node)
	if (known && !p.Routed()) || (!known && node != s.config.NodeName) {
		return reasonUnreachable
	}
	return reasonNoResponse
}

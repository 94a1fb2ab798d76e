package metaapi

import (
	"encoding/json"
	"slices"
	"time"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/traffic"
)

const (
	// peerTrafficReportTimeout is how long a peer may take to report its traffic.
	peerTrafficReportTimeout = time.Second
	// trafficBatchSize is how many sessions a worker examines in one loop iteration.
	trafficBatchSize = 512
)

// GatherTraffic requests a traffic report from all nodes. For every node, it calls the callback
// each with the encoded report, or with the reason why the report is missing. It then calls done.
// The caller decodes the reports, because decoding those of a large cluster would stall the cluster
// loop.
func (s *Service) GatherTraffic(q traffic.Query, each func(node string, report []byte, missing string), done func()) {
	body, _ := json.Marshal(q) // cannot fail
	handleNodeResponse := func(node string, response []byte, err error) {
		switch p, known := s.cluster.PeerInfo(node); {
		case err == nil:
			each(node, slices.Clone(response), "")
		case !known || !p.Routed():
			each(node, nil, "not reachable")
		default:
			each(node, nil, "not responding")
		}
	}

	join := machine.NewCompletionGroup(done)
	join.Add()
	s.serveTraffic(s.config.NodeName, body, func(response []byte, ok bool) {
		handleNodeResponse(s.config.NodeName, response, wire.HandlerError(ok))
		join.Done()
	})

	request := peer.Request{
		Kind:    wire.RequestTraffic,
		Body:    body,
		To:      peer.SelectAll,
		Timeout: peerTrafficReportTimeout,
	}
	request.GatherByName(s.cluster, handleNodeResponse, join.Done)
}

func (s *Service) serveTraffic(_ string, body []byte, respond func([]byte, bool)) {
	q, err := traffic.ParseQuery(body)
	if err != nil {
		respond(nil, false)
		return
	}

	var merged traffic.Report
	for _, r := range s.config.Realms.All() {
		if r.Sessions() > 0 && q.Wants(r.Name) {
			merged.Realms = append(merged.Realms,
				traffic.RealmRow{Name: r.Name, Totals: traffic.Totals{Sessions: r.Sessions()}})
		}
	}
	if q.Realm != "" && len(merged.Realms) == 0 && s.config.Realms.Get(q.Realm) != nil {
		// An empty row shows that the realm exists but has no sessions.
		merged.Realms = []traffic.RealmRow{{Name: q.Realm}}
	}

	join := machine.NewCompletionGroup(func() {
		merged.Select(&q)
		merged.Trim(q.Limit)
		s.fillSessionIdentities(&merged)
		b, err := json.Marshal(&merged)
		respond(b, err == nil)
	})

	for _, e := range s.executors {
		join.Add()
		collectWorkerTraffic(e, &q, func(r traffic.Report) {
			merged = traffic.Merge([]traffic.Report{merged, r})
			join.Done()
		})
	}
	join.Done()
}

// fillSessionIdentities fills in the node name and authid of each caller and callee in a traffic
// report.
func (s *Service) fillSessionIdentities(r *traffic.Report) {
	nodeNameBySlot := map[uint8]string{0: s.config.NodeName}
	for p := range s.cluster.PeerInfos {
		if p.Slot != 0 {
			nodeNameBySlot[uint8(p.Slot)] = p.Name
		}
	}

	fillIdentity := func(realm string, x *traffic.SessionRef) {
		if x.ID == 0 {
			return
		}
		x.Node = nodeNameBySlot[x.NodeSlot]
		if identity, _, ok := s.directory.Who(realm, x.ID); ok {
			x.AuthID = traffic.TruncateName(identity.AuthID)
		}
	}

	for i := range r.Procedures {
		p := &r.Procedures[i]
		for j := range p.ByCallee {
			fillIdentity(p.Realm, &p.ByCallee[j].SessionRef)
		}
		if e := p.LatestError; e != nil {
			fillIdentity(p.Realm, &e.Caller)
			fillIdentity(p.Realm, &e.Callee)
		}
	}
}

// collectWorkerTraffic collects the traffic report of one worker, and passes it to done on the
// cluster loop. It examines one batch of sessions per loop iteration.
func collectWorkerTraffic(e Executor, q *traffic.Query, done func(traffic.Report)) {
	var r traffic.Report
	var scan func(from int)
	scan = func(from int) {
		if q.Limit > 0 && !q.SelectsURI() {
			r.Sessions, from = e.Worker().AppendSessionTraffic(r.Sessions, q, from, trafficBatchSize, e.Now(),
				e.QueuedBytes)
			r.Select(q)
			r.Trim(q.Limit)
		}

		if from > 0 {
			e.RunLater(func() { scan(from) })
		} else {
			e.RunOnClusterLoopAfterProposals(func() { done(r) })
		}
	}

	e.RunLater(func() {
		r = e.Worker().TrafficReport(q, e.Now())
		scan(0)
	})
}

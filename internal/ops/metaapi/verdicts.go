package metaapi

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kleeblatt/gossip"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// This file implements kleeblatt explain, which explains why a client did not get an event. Each
// node reports its diagnoses of the client's sessions (findings.go), the publications that it has
// denied and the peers that it cannot reach. The node that received the query combines them into
// one admin.Verdict per session.

// maxDiagnosedSessions limits how many sessions of one user each worker diagnoses, and how many the
// final response lists.
const maxDiagnosedSessions = 50

// nodeDiagnoses is one node's response to an admin.VerdictQuery.
type nodeDiagnoses struct {
	Sessions           []sessionDiagnoses  `json:"sessions"`
	HasMoreSessions    bool                `json:"more"`
	DeniedPublications []deniedPublication `json:"denied"`
	UnreachablePeers   []string            `json:"unreachable"`
}

type sessionDiagnoses struct {
	Session       uint64 `json:"session"` // the session id; 0 for a failed login
	Realm         string `json:"realm"`
	AuthID        string `json:"authid"`
	Subscribed    bool   `json:"subscribed"`
	Ended         bool   `json:"ended"`
	NanosSinceEnd int64  `json:"age"` // nanoseconds since the session ended
	// the problems that were diagnosed; may be empty only if the session is subscribed
	Findings []diagnosis `json:"findings"`
	// CallOutcomeNote describes what would happen if the session called the URI, in case the
	// operator meant a procedure and not a topic.
	CallOutcomeNote string `json:"call_note,omitempty"`

	node string
}

// diagnosis is one result of examining a session. It consists of one of the admin.Verdict constants
// and an explanation for the operator.
type diagnosis struct {
	Verdict string `json:"verdict"`
	Text    string `json:"text"`
}

// deniedPublication describes the latest publication to the queried topic that was denied in one
// realm.
type deniedPublication struct {
	Realm    string `json:"realm"`
	AgeNanos int64  `json:"age"`
	Text     string `json:"text"`
}

// verdictsBySeverity lists the values of admin.Verdict.Verdict, the most serious first.
var verdictsBySeverity = []string{
	admin.VerdictSlow, admin.VerdictPartitioned, admin.VerdictFiltered, admin.VerdictDenied,
	admin.VerdictNoCallee, admin.VerdictCallee, admin.VerdictNotSubscribed, admin.VerdictNotConnected,
	admin.VerdictWouldReceive, admin.VerdictWouldCall,
}

func compareVerdicts(a, b string) int {
	return cmp.Compare(slices.Index(verdictsBySeverity, a), slices.Index(verdictsBySeverity, b))
}

func validateTopic(topic string) error {
	if len(topic) > wamp.MaxURIBytes || !wamp.ValidURI([]byte(topic), wamp.Exact, false) {
		return errors.New("invalid URI: use dot-separated components, such as com.example.greeting")
	}
	return nil
}

// Verdicts explains for each session of a user, or for one session, whether it receives the events
// of a topic or can call a procedure.
func (s *Service) Verdicts(q admin.VerdictQuery, done func(admin.Verdicts)) {
	c := clusterDiagnoses{
		unreachablePeersByNode: map[string][]string{},
		latestDenialByRealm:    map[string]deniedPublication{},
	}
	requestFromAllNodes(s, wire.RequestExplainDelivery, q, sessionInspectionTimeout, c.addNodeDiagnoses,
		func(missing []admin.MissingPeer) { done(c.buildVerdicts(&q, missing)) })
}

// clusterDiagnoses collects the responses of all nodes to an admin.VerdictQuery.
type clusterDiagnoses struct {
	sessions        []sessionDiagnoses
	hasMoreSessions bool
	// for each node, the nodes that it cannot reach or that cannot reach it
	unreachablePeersByNode map[string][]string
	latestDenialByRealm    map[string]deniedPublication // the latest denied publication to the topic in each realm
}

func (c *clusterDiagnoses) addNodeDiagnoses(node string, f nodeDiagnoses) {
	for _, x := range f.Sessions {
		x.node = node
		c.sessions = append(c.sessions, x)
	}
	c.hasMoreSessions = c.hasMoreSessions || f.HasMoreSessions

	for _, other := range f.UnreachablePeers {
		peersOfNode := append(c.unreachablePeersByNode[node], other)
		peersOfOther := append(c.unreachablePeersByNode[other], node)
		c.unreachablePeersByNode[node] = peersOfNode
		c.unreachablePeersByNode[other] = peersOfOther
	}

	for _, d := range f.DeniedPublications {
		if before, ok := c.latestDenialByRealm[d.Realm]; !ok || d.AgeNanos < before.AgeNanos {
			c.latestDenialByRealm[d.Realm] = d
		}
	}
}

func (c *clusterDiagnoses) buildVerdicts(q *admin.VerdictQuery, missing []admin.MissingPeer) admin.Verdicts {
	slices.SortFunc(missing, func(a, b admin.MissingPeer) int { return cmp.Compare(a.Node, b.Node) })
	slices.SortFunc(c.sessions, func(a, b sessionDiagnoses) int {
		return cmp.Or(cmp.Compare(a.NanosSinceEnd, b.NanosSinceEnd), cmp.Compare(a.Session, b.Session))
	})

	anySessionOpen := slices.ContainsFunc(c.sessions, func(x sessionDiagnoses) bool { return !x.Ended })
	var all []admin.Verdict
	listedSlowConsumer := false
	for i := range c.sessions {
		v := c.verdictOf(&c.sessions[i])
		if slow := v.Verdict == admin.VerdictSlow; c.sessions[i].Ended {
			// An ended session is listed only if it is the most recent one and the client has no
			// open session. The exception is the latest session that was a slow consumer: it is
			// always listed, because it lost events even if the client has reconnected since.
			isSuperseded := anySessionOpen || i > 0
			if (slow && listedSlowConsumer) || (!slow && isSuperseded) {
				continue
			}
			listedSlowConsumer = listedSlowConsumer || slow
		}
		all = append(all, v)
	}

	if len(all) == 0 || (!anySessionOpen && q.Session == 0 && len(missing) > 0) {
		all = append(all, sessionNotFoundVerdict(q, missing))
	}

	slices.SortStableFunc(all, func(a, b admin.Verdict) int { return compareVerdicts(a.Verdict, b.Verdict) })
	return admin.Verdicts{
		Verdicts: all[:min(len(all), maxDiagnosedSessions)],
		More:     c.hasMoreSessions || len(all) > maxDiagnosedSessions,
		Missing:  missing,
	}
}

func (c *clusterDiagnoses) verdictOf(x *sessionDiagnoses) admin.Verdict {
	all := x.Findings
	if x.Subscribed {
		if nodes := slices.Compact(slices.Sorted(slices.Values(c.unreachablePeersByNode[x.node]))); len(nodes) > 0 {
			text := fmt.Sprintf("It is subscribed, but its node %s has no working link to %s, "+
				"so events published there do not arrive now. "+
				"Run kleeblatt status on these nodes, and check that they are running and can reach each other.",
				x.node, strings.Join(nodes, ", "))
			all = append(all, diagnosis{admin.VerdictPartitioned, text})
		}
		if d, ok := c.latestDenialByRealm[x.Realm]; ok {
			all = append(all, diagnosis{admin.VerdictDenied, d.Text})
		}
		slices.SortStableFunc(all, func(a, b diagnosis) int { return compareVerdicts(a.Verdict, b.Verdict) })
	}

	if len(all) == 0 {
		all = []diagnosis{{admin.VerdictWouldReceive,
			"It is subscribed, and no recent record shows a lost event. Check the publisher's realm and topic, " +
				"and whether it published before this session subscribed. " +
				"With acknowledge: true, the publisher sees errors."}}
	}

	v := admin.Verdict{
		Session: x.Session,
		Node:    x.node,
		Realm:   x.Realm,
		AuthID:  x.AuthID,
		Verdict: all[0].Verdict,
		Text:    all[0].Text,
	}
	for _, f := range all[1:] {
		v.Notes = append(v.Notes, f.Text)
	}
	if x.CallOutcomeNote != "" {
		v.Notes = append(v.Notes, x.CallOutcomeNote)
	}
	return v
}

// sessionNotFoundVerdict returns the verdict for the case that no responding node has an open
// session of the client.
func sessionNotFoundVerdict(q *admin.VerdictQuery, missing []admin.MissingPeer) admin.Verdict {
	v := admin.Verdict{Session: q.Session, AuthID: q.User, Verdict: admin.VerdictNotConnected}
	subject := "a session of this user"
	if q.Session != 0 {
		subject = "this session"
	}

	if len(missing) == 0 {
		v.Text = "No node has " + subject + ". Check the spelling with kleeblatt sessions, " +
			"and search the nodes' logs for \"login failed\" and \"session ended\"."
		return v
	}

	var nodes []string
	for _, m := range missing {
		nodes = append(nodes, m.Node+" ("+m.Reason+")")
	}

	v.Verdict = admin.VerdictPartitioned
	v.Text = "No node that responded has " + subject + ", but it may be connected to " + strings.Join(nodes, " or ") +
		". Check that the node is running and reachable, and run this command there."
	return v
}

func (s *Service) serveDeliveryDiagnosis(_ string, q admin.VerdictQuery, respond func(nodeDiagnoses)) {
	var all nodeDiagnoses
	if validateTopic(q.Topic) != nil {
		respond(all)
		return
	}

	join := machine.NewCompletionGroup(func() {
		all.UnreachablePeers = append(all.UnreachablePeers, s.cluster.MissingNodes()...)
		for p := range s.cluster.PeerInfos {
			if p.State == gossip.Suspect {
				all.UnreachablePeers = append(all.UnreachablePeers, p.Name)
			}
		}
		respond(all)
	})

	for _, e := range s.executors {
		join.Add()
		x := &workerInspection{
			VerdictQuery: q,
			executor:     e,
			realms:       s.config.Realms,
			node:         s.config.NodeName,
			now:          s.cluster.Now(),
		}
		x.scanSessions(0, func() {
			all.Sessions = append(all.Sessions, x.Sessions...)
			all.DeniedPublications = append(all.DeniedPublications, x.DeniedPublications...)
			all.HasMoreSessions = all.HasMoreSessions || x.HasMoreSessions
			join.Done()
		})
	}
	join.Done()
}

// workerInspection diagnoses whether the sessions that an admin.VerdictQuery selects on one worker
// receive the events of the queried topic or can call the queried procedure, and if not, why. It
// also covers recently ended sessions and denied publications to the topic. It runs on that
// worker's loop.
type workerInspection struct {
	admin.VerdictQuery
	nodeDiagnoses
	executor Executor
	realms   *route.Realms
	node     string
	now      int64
}

// scanSessions examines the worker's sessions in batches, and calls done on the cluster loop.
func (wi *workerInspection) scanSessions(from int, done func()) {
	wi.executor.RunLater(func() {
		w := wi.executor.Worker()
		next := 0
		if wi.Session != 0 {
			wi.addOpenSessionDiagnosis(wi.Session)
		} else {
			next = w.EachSession(from, sessionSearchBatchSize, func(s *worker.OpenSession) {
				if s.AuthID == wi.User {
					wi.addOpenSessionDiagnosis(s.ID)
				}
			})
		}

		if next > 0 && !wi.HasMoreSessions {
			wi.scanSessions(next, done)
			return
		}

		wi.addEndedSessionDiagnoses()
		wi.addDeniedPublications()
		wi.executor.RunOnClusterLoopAfterProposals(done)
	})
}

package metaapi

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/worker"
)

// maxListedGrants is the maximum number of subscriptions, and of registrations, that a session's
// details list.
const maxListedGrants = 1000

// DescribeSession queries all nodes for the details of a session. It calls done as soon as one node
// reports the session, or when the query has ended without a match.
func (s *Service) DescribeSession(id uint64, done func(admin.FoundSession)) {
	found := false
	requestFromAllNodes(s, wire.RequestSessionDetail, id, sessionInspectionTimeout,
		func(_ string, d *admin.SessionDetail) {
			if d != nil && !found {
				found = true
				done(admin.FoundSession{Detail: d})
			}
		}, func(missing []admin.MissingPeer) {
			if !found {
				done(admin.FoundSession{Missing: missing})
			}
		})
}

func (s *Service) serveSessionDetail(_ string, id uint64, respond func(*admin.SessionDetail)) {
	e := s.executorOf(id)
	e.RunLater(func() {
		var d *admin.SessionDetail
		if r := e.Worker().Report(id, maxListedGrants); r != nil {
			d = buildSessionDetail(e, r)
		}
		e.RunOnClusterLoopAfterProposals(func() { respond(d) })
	})
}

func buildSessionDetail(e Executor, r *worker.SessionReport) *admin.SessionDetail {
	s := e.DescribeSession(&r.OpenSession)
	serializer := r.Serializer.String()
	d := &admin.SessionDetail{
		ID: s.ID, Node: s.Node, Realm: s.Realm, AuthID: s.AuthID, AuthRole: s.AuthRole,
		Peer: s.Address, Since: s.Since, Queue: s.Queue, Agent: s.Agent, UsesOldSecret: s.UsesOldSecret,
		Transport: strings.Replace(s.Transport, " "+serializer, "", 1), Serializer: serializer,
		Subscriptions: []admin.Subscription{}, SubscriptionsTotal: r.SubscriptionsTotal,
		Registrations: []admin.Registration{}, RegistrationsTotal: r.RegistrationsTotal,
		Denials: []admin.Denial{}, DenialsTotal: r.DenialsTotal,
	}
	if r.TokenExpires != 0 {
		d.Token = e.DescribeToken(r.TokenIssuer, r.TokenExpires)
	}

	byURI := func(a, b session.SubscriptionOrRegistration) int {
		return cmp.Or(cmp.Compare(a.URI, b.URI), cmp.Compare(a.Match, b.Match))
	}
	slices.SortFunc(r.Subscriptions, byURI)
	slices.SortFunc(r.Registrations, byURI)

	for _, h := range r.Subscriptions {
		d.Subscriptions = append(d.Subscriptions, admin.Subscription{
			URI:      h.URI,
			Match:    h.Match.String(),
			NewestMS: h.Newest.Milliseconds(),
			Presence: h.Presence,
		})
	}

	for _, h := range r.Registrations {
		d.Registrations = append(d.Registrations, admin.Registration{
			URI: h.URI, Match: h.Match.String(), Invoke: h.Invoke.String(), Abandoned: h.Abandoned, Skipped: h.Skipped,
		})
	}

	for _, x := range r.Denials {
		d.Denials = append(d.Denials, admin.Denial{
			At: s.Since.Add(time.Duration(x.At - r.Since)).Round(time.Second), Action: auth.ActionNames[x.Action],
			URI: x.URI, Match: x.Match.String(), Rule: x.Rule, Count: x.Count,
		})
	}

	return d
}

package metaapi

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"kleeblatt/broker"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

const (
	// diagnosisLookback is how far back kleeblatt explain considers missed events, denied
	// publications and ended sessions.
	diagnosisLookback = 10 * time.Minute
	// maxComparedSubscriptions is how many of a session's subscriptions are searched for one that
	// nearly matches the topic, for example because of a typo.
	maxComparedSubscriptions = 200
)

// diagnosisByMissCause has the diagnosis for each cause of a missed event. Each text is a format
// string that takes the time since the miss.
var diagnosisByMissCause = map[session.MissCause]diagnosis{
	session.MissOutboxFull: {admin.VerdictSlow,
		"It is subscribed, but %s the node dropped an event because the client's send queue was full. " +
			"The topics of dropped events are not recorded. " +
			"Make the client read faster, subscribe with x_newest, or raise limits.outbox."},
	session.MissExcludedByFilter: {admin.VerdictFiltered,
		"It is subscribed, but %s a publisher's exclude or eligible list left it out of an event of this topic. " +
			"Check the options exclude, eligible and their _authid and _authrole forms in the publisher."},
	session.MissTooLarge: {admin.VerdictFiltered,
		"It is subscribed, but %s an event of this topic was larger than the client's maximum message size. " +
			"Raise that limit in the client, or publish smaller events."},
	session.MissQuarantined: {
		admin.VerdictFiltered,
		"It is subscribed, but %s an event of this topic was withheld, because the node has returned after an absence " +
			"and has to authorize its sessions again. If this continues, check the role's authorizer.",
	},
	session.MissUnrepresentable: {admin.VerdictFiltered,
		"It is subscribed, but %s an event of this topic could not be converted to the client's serializer. " +
			"The node's log names the value. Change the payload, or use the publisher's serializer."},
	session.MissReplacedByNewer: {admin.VerdictFiltered,
		"It is subscribed with x_newest, and %s a newer event of this topic replaced one that was waiting. " +
			"Subscribe without x_newest to receive every event."},
	session.MissOwnPublication: {admin.VerdictFiltered,
		"It is subscribed, but %s it published to this topic itself and was not sent that event. " +
			"Publish with exclude_me: false to receive it."},
}

func (wi *workerInspection) isRecent(at int64) bool { return wi.now-at < int64(diagnosisLookback) }

func (wi *workerInspection) formatTimeAgo(at int64) string {
	return max(time.Duration(wi.now-at), 0).Round(time.Second).String() + " ago"
}

// addOpenSessionDiagnosis diagnoses a session and appends the result to wi.Sessions, if the session
// is open on this worker.
func (wi *workerInspection) addOpenSessionDiagnosis(id uint64) {
	if len(wi.Sessions) == maxDiagnosedSessions {
		wi.HasMoreSessions = true
		return
	}

	r := wi.executor.Worker().Report(id, maxComparedSubscriptions)
	if r == nil {
		return
	}

	d := wi.executor.Worker().Delivery(id, wi.Topic)
	c := wi.executor.Worker().CallRoute(id, wi.Topic)
	s := sessionDiagnoses{Session: id, Realm: r.Realm, AuthID: r.AuthID}
	switch {
	case wi.Realm != "" && wi.Realm != r.Realm:
		text := "It has joined realm " + wamp.Quoted(r.Realm) + ", not " + wamp.Quoted(wi.Realm)
		if d.Subscribed {
			text += ", and is subscribed to the topic there"
		}
		text += ". Events and calls do not cross realms, so both clients must join the same one."
		s.Findings = []diagnosis{{admin.VerdictNotSubscribed, text}}
	case wi.isURIUsedAsProcedure(r, &d, &c):
		s.Findings = []diagnosis{wi.diagnoseCall(r, &c)}
	case d.Subscribed:
		s.Subscribed = true
		s.Findings = wi.diagnoseMissedEvents(&d)
		s.CallOutcomeNote = wi.callOutcomeNote(r, &d, &c)
	default:
		s.Findings = []diagnosis{wi.diagnoseNotSubscribed(r, &d)}
		s.CallOutcomeNote = wi.callOutcomeNote(r, &d, &c)
	}

	wi.Sessions = append(wi.Sessions, s)
}

func (wi *workerInspection) diagnoseMissedEvents(d *worker.TopicDeliveryState) (all []diagnosis) {
	slices.SortFunc(d.Misses, func(a, b session.MissedEvent) int { return cmp.Compare(a.Cause, b.Cause) })
	for _, m := range d.Misses {
		if f := diagnosisByMissCause[m.Cause]; wi.isRecent(m.At) {
			all = append(all, diagnosis{f.Verdict, fmt.Sprintf(f.Text, wi.formatTimeAgo(m.At))})
		}
	}

	if d.Slow {
		all = append(all, diagnosis{admin.VerdictSlow,
			"It is not keeping up with its messages, so events wait in its send queue. " +
				"Check whether the client is blocked or its network is slow."})
	}
	if d.Resuming {
		all = append(all, diagnosis{admin.VerdictFiltered,
			"The node holds its events back, because it has subscribed to " + wamp.TopicPosition +
				" and has not resumed yet. The client must call " + wamp.ProcedureResume + "."})
	}

	return all
}

func (wi *workerInspection) isTopicSubscriptionDenial(d *session.Denial) bool {
	return d.Action == auth.Subscribe && broker.PatternMatchesTopic(d.Match, d.URI, wi.Topic)
}

func (wi *workerInspection) describeSubscriptionDenial(d *session.Denial) string {
	return fmt.Sprintf("Its subscription to %s (match: %s) was denied %s: %s.",
		wamp.Quoted(d.URI), d.Match, wi.formatTimeAgo(d.At), d.Rule)
}

func (wi *workerInspection) diagnoseNotSubscribed(r *worker.SessionReport, d *worker.TopicDeliveryState) diagnosis {
	const changeRole = " Change the role's rules or the user's role or claims, " +
		"run kleeblatt reload --all, and subscribe again."

	for i := range r.Denials {
		if denial := &r.Denials[i]; wi.isTopicSubscriptionDenial(denial) {
			remedy := " The rules allow an exact subscription to this topic now, so the client should subscribe to it."
			if d.Forbidden != "" {
				remedy = changeRole
			} else if d.Authorizer != "" {
				remedy = " Check the authorizer " + d.Authorizer + ", and subscribe again."
			}
			return diagnosis{admin.VerdictDenied, wi.describeSubscriptionDenial(denial) + remedy}
		}
	}

	registrationIndex := slices.IndexFunc(r.Registrations, func(h session.SubscriptionOrRegistration) bool {
		return broker.PatternMatchesTopic(h.Match, h.URI, wi.Topic)
	})
	// A pattern registration may match a topic by accident.
	if registrationIndex >= 0 && r.Registrations[registrationIndex].Match == wamp.Exact {
		return calleeDiagnosis(r.Registrations[registrationIndex])
	}

	if d.Forbidden != "" {
		return diagnosis{
			admin.VerdictDenied,
			"It is not subscribed, and a subscription would be denied: " + d.Forbidden + "." + changeRole,
		}
	}

	for _, h := range r.Subscriptions {
		if hint := nearMissHint(h, wi.Topic); hint != "" {
			return diagnosis{
				admin.VerdictNotSubscribed,
				"None of its subscriptions matches the topic. It is subscribed to " + wamp.Quoted(h.URI) + hint,
			}
		}
	}

	if registrationIndex >= 0 {
		return calleeDiagnosis(r.Registrations[registrationIndex])
	}

	text := "It has no subscriptions."
	if r.SubscriptionsTotal > 0 {
		text = fmt.Sprintf("None of its subscriptions matches the topic; kleeblatt sessions %d lists them.", r.ID)
	}
	return diagnosis{admin.VerdictNotSubscribed, text + " The client must subscribe, and again after each reconnect."}
}

func calleeDiagnosis(h session.SubscriptionOrRegistration) diagnosis {
	text := fmt.Sprintf("It is a callee of this procedure: it has registered %s (match: %s). ",
		wamp.Quoted(h.URI), h.Match)
	if h.Skipped {
		text += "Its latest calls have failed or timed out, so calls skip it until a probe succeeds. "
	}
	if h.Abandoned > 0 {
		text += fmt.Sprintf("Handlers whose callers have given up are still running, and hold %d of its places "+
			"(concurrency). Make them end when their call is canceled. ", h.Abandoned)
	}

	text += "Calls need no subscription. If the URI is also a topic, the client has not subscribed to it."
	return diagnosis{admin.VerdictCallee, text}
}

// nearMissHint checks whether a subscription that does not match the topic was probably meant to
// match it, for example because of a typo. If so, it returns a hint for the operator, and otherwise
// "".
func nearMissHint(h session.SubscriptionOrRegistration, topic string) string {
	prefixBeforeGlob, _, hasGlob := strings.Cut(strings.NewReplacer(">", "*", "+", "*").Replace(h.URI), "*")
	switch {
	case h.Presence && h.URI == topic:
		return " with x_presence, which delivers members and no publications. Subscribe to it without x_presence too."
	case h.Presence:
		return ""
	case strings.EqualFold(h.URI, topic):
		return ", which differs in case. URIs are case-sensitive, so correct the subscriber or the publisher."
	case hasGlob && strings.HasPrefix(topic, prefixBeforeGlob):
		return ", but WAMP has no wildcard characters. Use match: prefix, or match: wildcard with an empty component."
	case h.Match == wamp.Exact && strings.HasPrefix(topic, h.URI+"."):
		return " with match: exact. Use match: prefix to receive the topics below it."
	case h.Match == wamp.Wildcard && broker.PatternMatchesTopic(wamp.Prefix, strings.TrimRight(h.URI, "."), topic):
		return " with match: wildcard, which needs the same number of components. Use match: prefix."
	case areURIsSimilar(h.URI, topic):
		return ", which is spelled similarly. Check the subscriber and the publisher for a typo."
	}
	return ""
}

// areURIsSimilar reports whether two URIs differ only in up to two adjacent bytes.
func areURIsSimilar(a, b string) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a = a[1:]
		b = b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a = a[:len(a)-1]
		b = b[:len(b)-1]
	}
	return max(len(a), len(b)) <= 2
}

// addEndedSessionDiagnoses diagnoses up to two ended sessions of the queried user or session ID:
// the last one that was closed as a slow consumer, and the last one that ended for another reason.
func (wi *workerInspection) addEndedSessionDiagnoses() {
	var slow, other *session.EndedSession
	for e := range wi.executor.Worker().RecentEnds {
		latestOfKind := &other
		if e.Cause == session.EndSlowConsumer {
			latestOfKind = &slow
		}

		matchesQuery := (wi.Session != 0 && e.Session == wi.Session) ||
			(wi.Session == 0 && e.AuthID == wi.User && wi.isRecent(e.At))
		if matchesQuery && (*latestOfKind == nil || e.At >= (*latestOfKind).At) {
			*latestOfKind = &e
		}
	}

	for _, e := range []*session.EndedSession{slow, other} {
		if e == nil {
			continue
		}

		s := sessionDiagnoses{
			Session:       e.Session,
			Realm:         e.Realm,
			AuthID:        e.AuthID,
			Ended:         true,
			NanosSinceEnd: wi.now - e.At,
			Findings:      []diagnosis{wi.diagnoseEndedSession(e)},
		}
		for _, d := range slices.Backward(e.Denials) {
			if wi.isTopicSubscriptionDenial(d) {
				s.Findings = append(s.Findings, diagnosis{admin.VerdictDenied, wi.describeSubscriptionDenial(d)})
				break
			}
		}

		wi.Sessions = append(wi.Sessions, s)
	}
}

func (wi *workerInspection) diagnoseEndedSession(e *session.EndedSession) diagnosis {
	reason := cmp.Or(e.Text, e.Reason)
	switch {
	case e.Session == 0:
		return diagnosis{
			admin.VerdictNotConnected,
			fmt.Sprintf("A login under this name failed %s: %s. Check the client's realm and credentials.",
				wi.formatTimeAgo(e.At), reason),
		}
	case e.Cause == session.EndSlowConsumer:
		return diagnosis{admin.VerdictSlow, "The node closed the session " + wi.formatTimeAgo(e.At) +
			" because the client read too slowly and its send queue was full. " +
			"The events in that queue were discarded. " +
			"Make the client read faster, subscribe with x_newest or x_keep, or raise limits.outbox."}
	case e.Cause == session.EndClientGoodbye, e.Cause == session.EndAborted:
		reason = "the client left"
	case e.Cause == session.EndKilled:
		reason = "it was ended by " + cmp.Or(e.By, "another session")
	case e.Cause == session.EndConnectionLost && e.TimedOut:
		reason = "the client stopped responding"
	case e.Cause == session.EndConnectionLost:
		reason = "its connection closed"
	}

	return diagnosis{admin.VerdictNotConnected, fmt.Sprintf("The session ended %s: %s. "+
		"The client must reconnect and subscribe again; with x_keep it also receives the events in between.",
		wi.formatTimeAgo(e.At), reason)}
}

func (wi *workerInspection) addDeniedPublications() {
	for d := range wi.executor.Worker().DeniedPublications {
		if d.URI != wi.Topic || !wi.isRecent(d.At) {
			continue
		}
		if slices.ContainsFunc(wi.DeniedPublications, func(p deniedPublication) bool { return p.Realm == d.Realm }) {
			continue
		}

		text := fmt.Sprintf("It is subscribed, but %s a publication to this topic "+
			"by %s (session %d on %s) reached no subscriber: %s. "+
			"If that publisher is the expected one, change its permissions or its message.",
			wi.formatTimeAgo(d.At), wamp.Quoted(d.AuthID), d.Session, wi.node, d.Rule)
		wi.DeniedPublications = append(wi.DeniedPublications, deniedPublication{d.Realm, wi.now - d.At, text})
	}
}

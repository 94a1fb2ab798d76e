package metaapi

import (
	"fmt"
	"slices"

	"kleeblatt/broker"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// The URI that an operator passes to kleeblatt explain may be a topic, a procedure or both. The
// routing table and the session's denied requests usually reveal how the URI is used. If they do
// not, the diagnosis treats the URI as a topic, and adds a note about calls.

// lastProcedureDenial returns the session's last recently denied call or registration of the URI
// that is being diagnosed (wi.Topic), or nil.
func (wi *workerInspection) lastProcedureDenial(r *worker.SessionReport) *session.Denial {
	for i := range r.Denials {
		d := &r.Denials[i]
		isForProcedure := (d.Action == auth.Call || d.Action == auth.Register) && d.Match == wamp.Exact
		if isForProcedure && d.URI == wamp.PublicProcedure(wi.Topic) && wi.isRecent(d.At) {
			return d
		}
	}
	return nil
}

// isURIUsedAsProcedure reports whether the URI that is being diagnosed (wi.Topic) is in use as a
// procedure, and not as a topic.
func (wi *workerInspection) isURIUsedAsProcedure(
	r *worker.SessionReport,
	d *worker.TopicDeliveryState,
	c *worker.CallRoute,
) bool {
	isSubscriptionDenial := func(d session.Denial) bool { return wi.isTopicSubscriptionDenial(&d) }
	switch {
	case d.HasExactSubscribers, slices.ContainsFunc(r.Denials, isSubscriptionDenial):
		return false
	case c.Builtin, wamp.IsPrivateProcedure(wi.Topic), c.CalledRecently, c.Callees > 0 && c.Match == wamp.Exact,
		wi.lastProcedureDenial(r) != nil:
		return true
	case !d.HasSubscribers && describeBackend(wi.realms, r.Realm, wi.Topic) != "":
		return true
	}

	// The remaining evidence is a prefix or wildcard registration, which may match a topic by
	// accident. It counts only if the URI has no subscribers, and no subscription of this session
	// nearly matches the URI.
	isNearMiss := func(h session.SubscriptionOrRegistration) bool { return nearMissHint(h, wi.Topic) != "" }
	return c.Callees > 0 && !d.HasSubscribers && !slices.ContainsFunc(r.Subscriptions, isNearMiss)
}

// diagnoseCall explains what would happen if the session called the URI that is being diagnosed
// (wi.Topic).
func (wi *workerInspection) diagnoseCall(r *worker.SessionReport, c *worker.CallRoute) diagnosis {
	const changeRole = " Change the role's rules or the user's role or claims, and run kleeblatt reload --all."
	ownRegistrationIndex := slices.IndexFunc(r.Registrations, func(h session.SubscriptionOrRegistration) bool {
		return (h.Match == wamp.Exact || !wamp.IsReservedURI(wamp.UnsafeBytes(wi.Topic))) &&
			broker.PatternMatchesTopic(h.Match, h.URI, wi.Topic)
	})
	denial := wi.lastProcedureDenial(r)
	backend := describeBackend(wi.realms, r.Realm, wi.Topic)

	switch {
	case backend != "" && wi.realms.Policy().Guards(r.Realm, wamp.Exact, wi.Topic):
		return diagnosis{
			admin.VerdictDenied,
			"Only the router may call this authenticator or authorizer. Its HTTP backend is " + backend + ".",
		}
	case ownRegistrationIndex >= 0 && backend == "":
		return calleeDiagnosis(r.Registrations[ownRegistrationIndex])
	case denial != nil && denial.Action == auth.Register:
		text := fmt.Sprintf("Its registration of this procedure was denied %s: %s.%s",
			wi.formatTimeAgo(denial.At), denial.Rule, changeRole)
		return diagnosis{admin.VerdictDenied, text}
	case denial != nil && c.Forbidden != "":
		text := fmt.Sprintf("Its call of this procedure was denied %s: %s.%s",
			wi.formatTimeAgo(denial.At), denial.Rule, changeRole)
		return diagnosis{admin.VerdictDenied, text}
	case c.Forbidden != "":
		return diagnosis{
			admin.VerdictDenied, "A call of this procedure would be denied: " + c.Forbidden + "." + changeRole,
		}
	case denial != nil && !denial.IsDeniedByRules():
		return diagnosis{
			admin.VerdictDenied,
			fmt.Sprintf("Its call of this procedure was denied %s: %s. The role's rules do not prevent the next one.",
				wi.formatTimeAgo(denial.At), denial.Rule),
		}
	}

	permissionText := "Its role allows the call"
	if c.Authorizer != "" {
		permissionText = "The authorizer " + c.Authorizer + " decides whether it may make the call"
	}

	switch {
	case c.Builtin:
		return diagnosis{admin.VerdictWouldCall, permissionText + ", and the router itself implements the procedure."}
	case backend != "":
		return diagnosis{
			admin.VerdictWouldCall, permissionText + ", and its node sends it to the HTTP backend " + backend + ".",
		}
	case c.Callees == 0:
		return diagnosis{admin.VerdictNoCallee,
			fmt.Sprintf("%s, but its node knows no callee of this procedure in realm %s, so the call fails with %s. "+
				"Check the URI, and that the callee is connected to this realm on a reachable node.", permissionText,
				wamp.Quoted(r.Realm), wamp.ErrNoSuchProcedure)}
	}

	calleesText := "1 callee has"
	if c.Callees > 1 {
		calleesText = fmt.Sprint(c.Callees, " callees have")
	}
	text := fmt.Sprintf("%s, and %s registered %s (match: %s). "+
		"If its calls fail, kleeblatt top shows the errors and the callee.",
		permissionText, calleesText, wamp.Quoted(c.Procedure), c.Match)
	return diagnosis{admin.VerdictWouldCall, text}
}

// callOutcomeNote returns a note on the outcome that a call of the diagnosed URI would have. The
// note is appended to a diagnosis that treats the URI as a topic. callOutcomeNote returns "" if the
// note would not help the operator.
func (wi *workerInspection) callOutcomeNote(
	r *worker.SessionReport,
	d *worker.TopicDeliveryState,
	c *worker.CallRoute,
) string {
	if isTopic := d.Subscribed || d.HasExactSubscribers; isTopic && (c.Callees == 0 || c.Match != wamp.Exact) {
		return ""
	}
	if f := wi.diagnoseCall(r, c); f.Verdict != admin.VerdictCallee {
		return "If the URI is a procedure: " + f.Text
	}
	return ""
}

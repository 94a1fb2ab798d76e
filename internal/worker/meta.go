package worker

import (
	"slices"
	"time"

	"kleeblatt/broker"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Meta procedures are implemented by the router, in the namespaces that applications may not use.
// They are looked up only when a CALL has a reserved URI, so they cost other calls nothing. Such a
// call has an ordinary record in Dealer.outgoingCalls, without a callee. CANCEL, timeouts
// and the end of the session therefore use the same code, and every call gets exactly one response.

// historyClearExtraTimeout is the additional time allowed for kleeblatt.history.clear. That
// procedure reads the history twice, and each read may have to start over.
const historyClearExtraTimeout = 10 * time.Second

// metaProcedure describes a meta procedure. Without parseArguments, the worker executes the
// procedure by calling that function. Otherwise the argument parser fills in a query for the
// cluster loop, or returns an error URI and text. The optional permission check verifies the
// permissions that the arguments require, and responds to a denial as Worker.authorize does.
type metaProcedure struct {
	uri              string
	kind             route.QueryKind
	parseArguments   func(q *route.Query, args []any, kwargs codec.Dict) (err, text string)
	checkPermission  func(w *Worker, slot uint32, m *codec.Message) bool
	hasLargeResult   bool // the result grows with the tables, see dealer/call_router.go
	maxArgumentBytes int  // the size limit of the arguments, if it is higher than route.MaxQueryBytes
}

var metaProcedures = map[string]*metaProcedure{}

func init() {
	for _, b := range []metaProcedure{
		{uri: wamp.ProcedureSessionCount, kind: route.QuerySessionCount, parseArguments: readRolesArgument},
		{
			uri:            wamp.ProcedureSessionList,
			hasLargeResult: true,
			kind:           route.QuerySessionList,
			parseArguments: readRolesArgument,
		},
		{uri: wamp.ProcedureSessionGet, kind: route.QuerySession, parseArguments: readSessionIDArgument},
		{
			uri:             wamp.ProcedureSessionKill,
			kind:            route.QueryKillSession,
			parseArguments:  readKillArguments,
			checkPermission: (*Worker).mayAdminister,
		},
		{
			uri:             wamp.ProcedureSessionKillByAuthID,
			kind:            route.QueryKillAuthID,
			parseArguments:  readKillArguments,
			checkPermission: (*Worker).mayAdminister,
		},
		{
			uri:             wamp.ProcedureSessionKillByAuthRole,
			kind:            route.QueryKillAuthRole,
			parseArguments:  readKillArguments,
			checkPermission: (*Worker).mayAdminister,
		},
		{
			uri:             wamp.ProcedureSessionKillAll,
			kind:            route.QueryKillAll,
			parseArguments:  readKillArguments,
			checkPermission: (*Worker).mayAdminister,
		},
		{
			uri:             wamp.ProcedureRevokeUser,
			kind:            route.QueryRevokeUser,
			parseArguments:  parseRevokeArgs,
			checkPermission: (*Worker).mayAdminister,
		},
		{
			uri:             wamp.ProcedureRevokeToken,
			kind:            route.QueryRevokeToken,
			parseArguments:  parseRevokeArgs,
			checkPermission: (*Worker).mayAdminister,
		},
		{
			uri:             wamp.ProcedureRecheckUser,
			kind:            route.QueryRecheckUser,
			parseArguments:  parseRecheckArgs,
			checkPermission: (*Worker).mayAdminister,
		},
		{
			uri:            wamp.ProcedureRegistrationList,
			hasLargeResult: true,
			kind:           route.QueryRegistrations,
			parseArguments: readNoArguments,
		},
		{
			uri:            wamp.ProcedureRegistrationLookup,
			kind:           route.QueryRegistrationLookup,
			parseArguments: readLookupArguments,
		},
		{uri: wamp.ProcedureRegistrationMatch, kind: route.QueryRegistrationMatch, parseArguments: readURIArgument},
		{uri: wamp.ProcedureRegistrationGet, kind: route.QueryRegistration, parseArguments: readIDArgument},
		{
			uri:            wamp.ProcedureListCallees,
			hasLargeResult: true,
			kind:           route.QueryCallees,
			parseArguments: readIDArgument,
		},
		{uri: wamp.ProcedureCountCallees, kind: route.QueryCalleeCount, parseArguments: readIDArgument},
		{
			uri:             wamp.ProcedureRemoveCallee,
			kind:            route.QueryRemoveCallee,
			parseArguments:  readRemoveArguments,
			checkPermission: (*Worker).mayAdminister,
		},
		{
			uri:            wamp.ProcedureSubscriptionList,
			hasLargeResult: true,
			kind:           route.QuerySubscriptions,
			parseArguments: readNoArguments,
		},
		{
			uri:            wamp.ProcedureSubscriptionLookup,
			kind:           route.QuerySubscriptionLookup,
			parseArguments: readLookupArguments,
		},
		{
			uri:            wamp.ProcedureSubscriptionMatch,
			hasLargeResult: true,
			kind:           route.QuerySubscriptionMatch,
			parseArguments: readURIArgument,
		},
		{uri: wamp.ProcedureSubscriptionGet, kind: route.QuerySubscription, parseArguments: readIDArgument},
		{
			uri:            wamp.ProcedureListSubscribers,
			hasLargeResult: true,
			kind:           route.QuerySubscribers,
			parseArguments: readIDArgument,
		},
		{uri: wamp.ProcedureCountSubscribers, kind: route.QuerySubscriberCount, parseArguments: readIDArgument},
		{
			uri:             wamp.ProcedureRemoveSubscriber,
			kind:            route.QueryRemoveSubscriber,
			parseArguments:  readRemoveArguments,
			checkPermission: (*Worker).mayAdminister,
		},
		{
			uri:             wamp.ProcedureGetEvents,
			kind:            route.QueryHistoryEvents,
			parseArguments:  readGetEventsArguments,
			checkPermission: (*Worker).mayReadHistory,
		},
		{
			uri:             wamp.ProcedureHistoryClear,
			kind:            route.QueryHistoryClear,
			parseArguments:  readHistoryClearArguments,
			checkPermission: (*Worker).mayAdminister,
		},
		{
			uri:             wamp.ProcedureRetainedClear,
			kind:            route.QueryRetainedClear,
			parseArguments:  readURIArgument,
			checkPermission: (*Worker).mayClearRetained,
		},
		{
			uri:             wamp.ProcedureRetainedList,
			hasLargeResult:  true,
			kind:            route.QueryRetainedList,
			parseArguments:  readRetainedListArguments,
			checkPermission: (*Worker).mayListRetained,
		},
		{
			uri:            wamp.ProcedureUserList,
			hasLargeResult: true,
			kind:           route.QueryOnlineUsers,
			parseArguments: readNoArguments,
		},
		{
			uri:             wamp.ProcedurePresenceList,
			hasLargeResult:  true,
			kind:            route.QueryRoomMembers,
			parseArguments:  readURIArgument,
			checkPermission: (*Worker).mayListMembers,
		},
		{uri: wamp.ProcedurePresenceUpdate},
		{uri: wamp.ProcedureExplain, kind: route.QueryExplain, parseArguments: readURIArgument},
		{
			uri:             wamp.ProcedureForget,
			kind:            route.QueryForgetNode,
			parseArguments:  readNodeNameArgument,
			checkPermission: (*Worker).mayAdminister,
		},
		{uri: wamp.ProcedureResume, maxArgumentBytes: broker.MaxResumeArgumentBytes},
		{uri: wamp.ProcedureLast, kind: route.QueryLastEvents, parseArguments: readLastEventsArguments},
		{uri: wamp.ProcedureFlush},
		{uri: wamp.ProcedureUnconfirmed},
		{uri: wamp.ProcedureReplace},
		{uri: wamp.ProcedureRenew},
		{uri: wamp.ProcedureAddTestament, checkPermission: (*Worker).mayAddTestament},
		{uri: wamp.ProcedureFlushTestaments},
	} {
		metaProcedures[b.uri] = &b
	}
}

// readRolesArgument reads an optional list of roles. null selects all roles. Crossbar also accepts
// the list as the keyword argument filter_authroles.
func readRolesArgument(q *route.Query, args []any, kwargs codec.Dict) (err, text string) {
	const keyword, want = "filter_authroles", "a list of role names, or omitted for all roles"
	i := slices.IndexFunc(kwargs, func(p codec.DictEntry) bool { return p.Key == keyword && p.Value != nil })
	isKeyword := q.LikeCrossbar && i >= 0
	if isKeyword && len(args) > 0 && args[0] != nil {
		return wamp.ErrInvalidArgument, "the roles are given twice; pass either argument 1 or " + keyword
	}

	if isKeyword {
		args = []any{kwargs[i].Value}
	}
	if len(args) == 0 || args[0] == nil {
		return "", ""
	}

	q.Filtered = true
	list, ok := args[0].([]any)
	for _, v := range list {
		role, isText := v.(string)
		ok = ok && isText
		q.Roles = append(q.Roles, role)
	}
	if !ok && isKeyword {
		return keywordError(keyword, args[0], want)
	}
	if !ok {
		return argumentError(args, 0, want)
	}

	slices.Sort(q.Roles)
	q.Roles = slices.Compact(q.Roles)
	return "", ""
}

func readSessionIDArgument(q *route.Query, args []any, _ codec.Dict) (err, text string) {
	return readUintArgument(&q.Session, args, 0, "a session id")
}

// readUintArgument reads args[i] as an unsigned integer. want describes the argument for the error
// text.
func readUintArgument(to *uint64, args []any, i int, want string) (err, text string) {
	if i < len(args) {
		if n, ok := args[i].(uint64); ok {
			*to = n
			return "", ""
		}
	}
	return argumentError(args, i, want)
}

func readNoArguments(*route.Query, []any, codec.Dict) (err, text string) { return "", "" }

// readIDArgument reads the id of a registration or subscription.
func readIDArgument(q *route.Query, args []any, _ codec.Dict) (err, text string) {
	return readUintArgument(&q.ID, args, 0, "a registration or subscription id")
}

// readLookupArguments reads a URI and an optional dict with its match policy.
func readLookupArguments(q *route.Query, args []any, kwargs codec.Dict) (err, text string) {
	uri, ok := session.StringArgumentAt(args, 0)
	if !ok {
		return argumentError(args, 0, "a URI")
	}

	options := kwargs
	if len(args) > 1 && args[1] != nil {
		options, ok = args[1].(codec.Dict)
		if !ok {
			return argumentError(args, 1, "a dict of options, or omitted")
		}
	}

	for i := range options {
		if options[i].Key != "match" {
			continue
		}
		match, isText := options[i].Value.(string)
		q.Match, ok = wamp.ParseMatch([]byte(match))
		if !ok || !isText {
			return keywordError("match", options[i].Value, session.ValidMatchPoliciesText)
		}
	}

	if !session.ValidURI([]byte(uri), q.Match, false) {
		return uriError(uri, q.Match)
	}
	q.URI = uri
	return "", ""
}

// readKillArguments reads the argument that selects the sessions to kill. It also reads the keyword
// arguments for their GOODBYE: "reason" (a URI) and "message" (a text).
func readKillArguments(q *route.Query, args []any, kwargs codec.Dict) (err, text string) {
	ok := true
	switch q.Kind {
	case route.QueryKillSession:
		err, text = readSessionIDArgument(q, args, nil)
		if err != "" {
			return err, text
		}
		if q.Session == q.Caller {
			return wamp.ErrNoSuchSession, "a session cannot kill itself; send GOODBYE instead"
		}
	case route.QueryKillAuthID, route.QueryKillAuthRole:
		q.Name, ok = session.StringArgumentAt(args, 0)
		if !ok {
			return argumentError(args, 0, "the authid or authrole of the sessions to kill")
		}
	}

	q.Reason = wamp.CloseKilled
	return readReasonKeywords(q, kwargs)
}

// readRemoveArguments reads a subscription or registration id, the session to remove from it, and
// an optional reason.
func readRemoveArguments(q *route.Query, args []any, kwargs codec.Dict) (err, text string) {
	err, text = readIDArgument(q, args, nil)
	if err != "" {
		return err, text
	}
	err, text = readUintArgument(&q.Session, args, 1, "a session id")
	if err != "" {
		return err, text
	}

	if len(args) > 2 && args[2] != nil {
		kwargs = append(codec.Dict{{Key: "reason", Value: args[2]}}, kwargs...)
	}
	return readReasonKeywords(q, kwargs)
}

func readReasonKeywords(q *route.Query, kwargs codec.Dict) (err, text string) {
	for i := range kwargs {
		v, isText := kwargs[i].Value.(string)
		switch {
		case (kwargs[i].Key != "reason" && kwargs[i].Key != "message") || kwargs[i].Value == nil:
			continue
		case !isText:
			return keywordError(kwargs[i].Key, kwargs[i].Value, "a string")
		case kwargs[i].Key == "message":
			q.Message = v
		case !session.ValidURI([]byte(v), wamp.Exact, false):
			return uriError(v, wamp.Exact)
		default:
			q.Reason = v
		}
	}
	return "", ""
}

func readNodeNameArgument(q *route.Query, args []any, _ codec.Dict) (err, text string) {
	name, ok := session.StringArgumentAt(args, 0)
	if !ok || name == "" {
		return argumentError(args, 0, "a node name")
	}
	q.Name = name
	return "", ""
}

func readURIArgument(q *route.Query, args []any, _ codec.Dict) (err, text string) {
	if len(args) > 0 {
		if uri, ok := args[0].(string); ok {
			q.URI = uri
			if !session.ValidURI([]byte(uri), wamp.Exact, false) {
				return uriError(uri, wamp.Exact)
			}
			return "", ""
		}
	}
	return argumentError(args, 0, "a URI")
}

func readHistoryClearArguments(q *route.Query, args []any, kwargs codec.Dict) (err, text string) {
	q.Wait = historyClearExtraTimeout
	return readURIArgument(q, args, kwargs)
}

// callMetaProcedure executes a meta procedure, or sends its query to the cluster loop. If the
// arguments are invalid, it ends the call, and c must not be used afterwards.
func (w *Worker) callMetaProcedure(slot uint32, callID uint64, b *metaProcedure, m *codec.Message) {
	r := &w.core.Sessions.Receivers[slot]
	if limit := max(route.MaxQueryBytes, b.maxArgumentBytes); len(m.Payload.Raw) > limit {
		reason := w.core.TextWithCount("the arguments exceed ", limit>>10, " KiB")
		text := w.core.TextWithQuotedName(session.ErrorPrefixByMessageType[wamp.Call], m.URI, ": ", reason)
		w.dealer.FailCall(callID, wamp.ErrInvalidArgument, text)
		return
	}

	if b.parseArguments == nil {
		w.executeMetaCall(slot, callID, m)
		return
	}

	args, kwargs := codec.ReadPayload(r.Serializer, m.Payload)
	q := &route.Query{
		Kind:       b.kind,
		Serializer: r.Serializer,
		MaxBytes:   r.MaxMessageBytes,
		Realm:      w.core.Sessions.BySlot[slot].Realm.Name,
		Caller:     w.core.Sessions.BySlot[slot].ID,
	}
	q.LikeCrossbar = w.core.Sessions.BySlot[slot].Realm.LikeCrossbar

	if namesTokenAsUser(w.core.Sessions.BySlot[slot].Realm, b.kind, args) {
		text := w.core.TextWithQuotedName(session.ErrorPrefixByMessageType[wamp.Call], m.URI, ": ",
			auth.TokenAsUserText)
		w.dealer.FailCall(callID, wamp.ErrInvalidArgument, text)
		return
	}
	if err, text := b.parseArguments(q, args, kwargs); err != "" {
		if text == "" {
			text = session.DefaultErrors[err].Text
		}
		w.dealer.FailCall(callID, err,
			w.core.TextWithQuotedName(session.ErrorPrefixByMessageType[wamp.Call], m.URI, ": ", text))
		return
	}

	s := &w.core.Sessions.BySlot[slot]
	q.History.Session = s.ID
	q.History.AuthID = s.AuthID
	q.History.AuthRole = s.AuthRole
	q.History.EarlierSessions = w.broker.EarlierSessionsOf(slot)
	q.Owner = s.PoolOwner()
	if q.Retained != nil {
		w.restrictRetainedList(slot, q.Retained)
	}

	w.dealer.AcceptCall(callID)
	timeout := int64(session.MetaQueryTimeout + q.Wait)
	var callerTimeout int64
	if o := &m.Options; o.Has&codec.OptTimeout != 0 && o.Timeout > 0 {
		callerTimeout = int64(min(o.Timeout, session.MaxTimeoutMillis)) * int64(time.Millisecond)
		timeout = min(timeout, callerTimeout)
	}
	w.dealer.SetCallTimeout(callID, timeout, w.core.Now+timeout)

	if q.Kind == route.QueryHistoryEvents {
		w.authorization.rechecks.acceptRead(slot, callID, q.ID)
	}
	if b.hasLargeResult {
		w.dealer.TrackLargeQuery(slot, callID)
	}

	if q.Kind == route.QueryHistoryEvents || q.Kind == route.QueryLastEvents {
		w.core.NewEffect(session.FxReadAccepted).N = int64(q.Kind)
		w.broker.ScheduleRead(slot, callID, q, len(m.Payload.Raw), callerTimeout)
		return
	}

	// A clear must not delete what the session publishes next.
	switch q.Kind {
	case route.QueryRetainedClear:
		q.Version = w.core.Config.Realms.NextVersion(w.core.Now)
	case route.QueryHistoryClear:
		w.inboxes.onClearStarted(slot, callID, q.URI)
	}

	w.core.Tail.OnQuery(slot, q)
	w.core.EmitEffect(session.Effect{Kind: session.FxQuery, Query: q, Token: callID})
}

// executeMetaCall handles a call that needs no query.
func (w *Worker) executeMetaCall(slot uint32, callID uint64, m *codec.Message) {
	switch string(m.URI) {
	case wamp.ProcedurePresenceUpdate:
		w.broker.UpdatePresence(slot, callID, m)
	case wamp.ProcedureResume:
		w.broker.OnResume(slot, callID, m)
	case wamp.ProcedureFlush:
		w.broker.OnFlush(slot, callID, m)
	case wamp.ProcedureUnconfirmed:
		w.broker.OnUnconfirmed(slot, callID, m)
	case wamp.ProcedureReplace:
		w.broker.OnReplace(slot, callID, m)
	case wamp.ProcedureRenew:
		w.onRenewToken(slot, callID, m)
	case wamp.ProcedureAddTestament:
		w.broker.AddTestament(slot, callID, m)
	case wamp.ProcedureFlushTestaments:
		w.broker.FlushTestaments(slot, callID, m)
	}
}

// IsBuiltin reports whether the router implements the procedure itself.
func IsBuiltin(procedure string) bool { return metaProcedures[procedure] != nil }

// mayCallMetaProcedure reports whether a CALL of a reserved URI can be executed. Otherwise the
// session has got an error, or waits for its authorizer.
func (w *Worker) mayCallMetaProcedure(slot uint32, m *codec.Message) bool {
	o := &m.Options
	meta := metaProcedures[wamp.UnsafeString(m.URI)]
	if meta == nil {
		w.core.DenyRequest(slot, m, wamp.ErrNoSuchProcedure,
			"the router has no such procedure, and the prefixes wamp. and kleeblatt. are reserved for the router")
		return false
	}
	if meta.checkPermission != nil && !meta.checkPermission(w, slot, m) {
		return false
	}
	if (o.Has&codec.OptProgress != 0 && o.Progress) || session.UsesPassthru(o) {
		w.core.DenyRequest(slot, m, wamp.ErrFeatureNotSupported,
			"meta procedures do not support progressive calls or payload passthru")
		return false
	}
	return true
}

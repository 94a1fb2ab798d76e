package worker

import (
	"slices"
	"time"

	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Meta procedures are implemented by the router, in the namespaces that applications may not use.
// They are looked up only when a CALL has a reserved URI, so they cost other calls nothing. Such a
// call has an ordinary record in Worker.outgoingCalls, without a callee. CANCEL, timeouts and the
// end of the session therefore use the same code, and every call gets exactly one response.

const (
	// metaQueryTimeout bounds the wait for the cluster loop's response, so that no caller waits
	// forever. It is far longer than a lagging cluster loop needs.
	metaQueryTimeout = 5 * time.Second
	// defaultBarrierWait is the default timeout of kleeblatt.barrier. One second is enough for any
	// working path.
	defaultBarrierWait = time.Second
	// maxBarrierWait is the longest timeout that a client may specify for kleeblatt.barrier. A node
	// that is silent for that long is considered unreachable, and the barrier no longer waits for
	// it.
	maxBarrierWait = time.Minute
	// historyClearExtraTimeout is the additional time allowed for kleeblatt.history.clear. That
	// procedure reads the history twice, and each read may have to start over.
	historyClearExtraTimeout = 10 * time.Second
)

// metaProcedure describes a meta procedure. If the handle field is set, the worker executes the
// procedure by calling that function. Otherwise the argument parser fills in a query for the
// cluster loop, or returns an error URI and text. The optional permission check verifies the
// permissions that the arguments require, and responds to a denial as Worker.authorize does.
type metaProcedure struct {
	uri              string
	kind             route.QueryKind
	parseArguments   func(q *route.Query, args []any, kwargs codec.Dict) (err, text string)
	handle           func(w *Worker, c *dealer.Call, m *codec.Message)
	checkPermission  func(w *Worker, slot uint32, m *codec.Message) bool
	hasLargeResult   bool // the result grows with the tables, see meta_large.go
	maxArgumentBytes int  // the size limit of the arguments, if it is higher than route.MaxQueryBytes
}

// mayAdminister reports whether the session may call a procedure that affects other clients, such
// as wamp.session.kill. Such a call needs explicit permission. If the role has rules or an
// authorizer, Worker.authorize has already obtained that permission. A role with neither is denied
// here.
func (w *Worker) mayAdminister(slot uint32, m *codec.Message) bool {
	if w.sessions.sessions[slot].role.Restricted() {
		return true
	}

	w.countDenial(slot, auth.Call, wamp.Exact, wamp.UnsafeString(m.URI), deniedByRules, "")
	reason := explicitRuleRequiredText
	if auth.NeedsExactRule(auth.Call, wamp.UnsafeString(m.URI)) {
		reason = w.denialText(slot, auth.Call, wamp.Exact, wamp.UnsafeString(m.URI))
	}
	w.denyRequest(slot, m, wamp.ErrNotAuthorized, reason)
	return false
}

// explicitRuleRequiredText is the error text when a role without rules calls an administrative
// procedure.
const explicitRuleRequiredText = "this procedure requires a role with a rule that explicitly allows it"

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
		{uri: wamp.ProcedurePresenceUpdate, handle: (*Worker).updatePresence},
		{uri: wamp.ProcedureExplain, kind: route.QueryExplain, parseArguments: readURIArgument},
		{
			uri:             wamp.ProcedureForget,
			kind:            route.QueryForgetNode,
			parseArguments:  readNodeNameArgument,
			checkPermission: (*Worker).mayAdminister,
		},
		{uri: wamp.ProcedureBarrier, kind: route.QueryBarrier, parseArguments: readBarrierWaitArgument},
		{uri: wamp.ProcedureResume, handle: (*Worker).onResume, maxArgumentBytes: maxResumeArgumentBytes},
		{uri: wamp.ProcedureLast, kind: route.QueryLastEvents, parseArguments: readLastEventsArguments},
		{uri: wamp.ProcedureFlush, handle: (*Worker).onFlush},
		{uri: wamp.ProcedureRenew, handle: (*Worker).onRenewToken},
		{uri: wamp.ProcedureAddTestament, handle: (*Worker).addTestament, checkPermission: (*Worker).mayAddTestament},
		{uri: wamp.ProcedureFlushTestaments, handle: (*Worker).flushTestaments},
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
	uri, ok := stringArgumentAt(args, 0)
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
			return keywordError("match", options[i].Value, validMatchPoliciesText)
		}
	}

	if !validURI([]byte(uri), q.Match, false) {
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
		q.Name, ok = stringArgumentAt(args, 0)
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
		case !validURI([]byte(v), wamp.Exact, false):
			return uriError(v, wamp.Exact)
		default:
			q.Reason = v
		}
	}
	return "", ""
}

func stringArgumentAt(args []any, i int) (string, bool) {
	if i >= len(args) {
		return "", false
	}
	v, ok := args[i].(string)
	return v, ok
}

func readNodeNameArgument(q *route.Query, args []any, _ codec.Dict) (err, text string) {
	name, ok := stringArgumentAt(args, 0)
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
			if !validURI([]byte(uri), wamp.Exact, false) {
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

// readBarrierWaitArgument reads an optional number of milliseconds.
func readBarrierWaitArgument(q *route.Query, args []any, _ codec.Dict) (err, text string) {
	q.Wait = defaultBarrierWait
	if len(args) == 0 || args[0] == nil {
		return "", ""
	}

	ms, ok := args[0].(uint64)
	if !ok {
		return argumentError(args, 0, "a number of milliseconds, or omitted")
	}
	q.Wait = time.Duration(min(ms, uint64(maxBarrierWait/time.Millisecond))) * time.Millisecond
	return "", ""
}

// callMetaProcedure executes a meta procedure, or sends its query to the cluster loop. If the
// arguments are invalid, it ends the call, and c must not be used afterwards.
func (w *Worker) callMetaProcedure(c *dealer.Call, b *metaProcedure, m *codec.Message) {
	slot := uint32(c.Caller)
	r := &w.sessions.receivers[slot]
	if limit := max(route.MaxQueryBytes, b.maxArgumentBytes); len(m.Payload.Raw) > limit {
		reason := w.textWithCount("the arguments exceed ", limit>>10, " KiB")
		text := w.textWithQuotedName(errorPrefixByMessageType[wamp.Call], m.URI, ": ", reason)
		w.endCallWithError(c, wamp.ErrInvalidArgument, text)
		return
	}

	if b.handle != nil {
		b.handle(w, c, m)
		return
	}

	args, kwargs := codec.ReadPayload(r.serializer, m.Payload)
	q := &route.Query{
		Kind:       b.kind,
		Serializer: r.serializer,
		MaxBytes:   r.maxMessageBytes,
		Realm:      w.sessions.sessions[slot].realm.Name,
		Caller:     w.sessions.sessions[slot].id,
	}
	q.LikeCrossbar = w.sessions.sessions[slot].realm.LikeCrossbar

	if namesTokenAsUser(w.sessions.sessions[slot].realm, b.kind, args) {
		text := w.textWithQuotedName(errorPrefixByMessageType[wamp.Call], m.URI, ": ", auth.TokenAsUserText)
		w.endCallWithError(c, wamp.ErrInvalidArgument, text)
		return
	}
	if err, text := b.parseArguments(q, args, kwargs); err != "" {
		if text == "" {
			text = defaultErrors[err].text
		}
		w.endCallWithError(c, err, w.textWithQuotedName(errorPrefixByMessageType[wamp.Call], m.URI, ": ", text))
		return
	}

	s := &w.sessions.sessions[slot]
	q.History.Session = s.id
	q.History.AuthID = s.authID
	q.History.AuthRole = s.authRole
	if r := w.storeReaderOf(slot); r != nil {
		q.History.EarlierSessions = slices.Concat(r.SessionIDs(), r.UnverifiedSessionIDs())
	}
	q.Owner = s.poolOwner()
	if q.Retained != nil {
		w.restrictRetainedList(slot, q.Retained)
	}

	w.outgoingCalls.Bind(c, 0, 0, 0)
	c.Timeout = int64(metaQueryTimeout + q.Wait)
	var callerTimeout int64
	if o := &m.Options; o.Has&codec.OptTimeout != 0 && o.Timeout > 0 {
		callerTimeout = int64(min(o.Timeout, maxTimeoutMillis)) * int64(time.Millisecond)
		c.Timeout = min(c.Timeout, callerTimeout)
	}
	w.outgoingCalls.Touch(c, w.now)

	if q.Kind == route.QueryHistoryEvents {
		w.authorization.rechecks.acceptRead(c, q.ID)
	}
	if b.hasLargeResult {
		w.trackLargeQuery(slot, c)
	}

	if q.Kind == route.QueryHistoryEvents || q.Kind == route.QueryLastEvents {
		w.newEffect(FxReadAccepted).N = int64(q.Kind)
		w.eventRecovery.readScheduler.schedule(c, q, len(m.Payload.Raw), callerTimeout)
		return
	}

	// A clear must not delete what the session publishes next.
	switch q.Kind {
	case route.QueryRetainedClear:
		q.Version = w.config.Realms.NextVersion(w.now)
	case route.QueryHistoryClear:
		w.inboxes.onClearStarted(c, q.URI)
	}

	w.tail.onQuery(slot, q)
	w.emitEffect(Effect{Kind: FxQuery, Query: q, Token: c.ID})
}

// onQueryResponse sends the cluster loop's response to the caller, unless the call has ended.
func (w *Worker) onQueryResponse(in *Input) {
	if w.eventRecovery.historyReads.postponesResponse(w.now, in.Token, in.Response) {
		return
	}
	if w.eventRecovery.historyReads.postponeForPosition(w.now, in.Token, in.Response) {
		return
	}

	completeQuery(w, in.Token, in.Response).send(w)
}

// completedQuery is the outcome of a query, before it is sent.
type completedQuery struct {
	callID     uint64
	response   *route.Response
	reads      *sessionReads // nil unless the query is a history read
	isRepeated bool          // the response is discarded, and the read waits for another attempt
}

// completeQuery releases the resources of a query, and computes its final response. The caller must
// send the result before the worker delivers another event.
func completeQuery(w *Worker, callID uint64, response *route.Response) completedQuery {
	c := w.outgoingCalls.FindByID(callID)
	if c != nil && response.Make != nil {
		encoded := response.Made()
		response = &encoded
	}

	w.eventRecovery.historyReads.releaseCharges(callID)
	reads, isRepeated := w.eventRecovery.readScheduler.endAttempt(callID, response)
	if isRepeated {
		c = nil
	}

	if c != nil && w.authorization.quarantine.coversResult(c) {
		response = &route.Response{Err: wamp.ErrUnavailable, Text: quarantineText}
	}
	response = w.eventRecovery.historyReads.finishLastEventsCall(w.now, callID, c, response)
	return completedQuery{callID, response, reads, isRepeated}
}

func (q completedQuery) send(w *Worker) {
	if q.reads != nil {
		defer w.eventRecovery.readScheduler.advance(q.reads)
	}
	if q.isRepeated {
		return
	}

	c := w.outgoingCalls.FindByID(q.callID)
	if c == nil || c.Callee != 0 || c.Tries == 0 {
		w.stats.RepliesLate++
		return
	}
	if r := w.storeReaderOf(uint32(c.Caller)); r != nil {
		r.AnnounceResults()
	}

	a := q.response
	if a.Err != "" {
		w.endCallWithError(c, a.Err, a.Text)
		return
	}

	slot := uint32(c.Caller)
	if w.resourceUsage.largeQueryCallBySlot[slot] == c.ID {
		delete(w.resourceUsage.largeQueryCallBySlot, slot)
	}

	r := &w.sessions.receivers[slot]
	at := len(w.arena)
	if a.Evicted || a.HasOlder {
		w.arena = codec.AppendHistoryResult(w.arena, r.serializer, c.Request, a.Incomplete, a.Evicted, a.HasOlder,
			a.Payload)
	} else if a.Incomplete || a.ReportComplete {
		w.arena = codec.AppendResultWithCompleteFlag(w.arena, r.serializer, c.Request, !a.Incomplete, a.Payload)
	} else {
		w.arena = codec.AppendResult(w.arena, r.serializer, c.Request, false, a.Payload)
	}

	// The RESULT must not exceed the caller's maximum message size (CAL-11).
	if uint64(len(w.arena)-at) > uint64(r.maxMessageBytes) {
		w.arena = w.arena[:at]
		text := w.textWithCount("the result exceeds this client's maximum message size of ",
			int(r.maxMessageBytes), " bytes")
		w.endCallWithError(c, wamp.ErrPayloadSizeExceeded, text)
		return
	}

	w.chargeResponseToRateLimit(slot, len(w.arena)-at)
	w.closeCall(c)
	w.send(slot, at, true)
}

// IsBuiltin reports whether the router implements the procedure itself.
func IsBuiltin(procedure string) bool { return metaProcedures[procedure] != nil }

// sendEmptyResult ends a call of a built-in procedure with an empty result.
func (w *Worker) sendEmptyResult(c *dealer.Call) { w.sendResultValues(c) }

// sendResultValues ends a call of a built-in procedure with a small result.
func (w *Worker) sendResultValues(c *dealer.Call, args ...any) {
	slot := uint32(c.Caller)
	s := w.sessions.receivers[slot].serializer
	var p codec.Payload
	w.arena, p = codec.AppendPayload(w.arena, s, args, nil)

	at := len(w.arena)
	w.arena = codec.AppendResult(w.arena, s, c.Request, false, p)
	w.closeCall(c)
	w.send(slot, at, true)
}

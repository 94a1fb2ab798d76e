package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/cluster/safety"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The application of a platformRun publishes to rooms with histories, and keeps removing users,
// each of whom has a page on every node. It either bans a user, or lets the authorizer deny her and
// rechecks her. These rules apply:
//
//   - A result without unconfirmed nodes counts every node that is listed, and every member that no
//     lookups have omitted for leave_grace. So a listed node is never forgotten, and a failed
//     lookup forgets none.
//   - After such a result, the user gets no event that is published through the same node, not even
//     on a node that was forgotten.
//   - Soon after each operation, kleeblatt wait succeeds, all nodes confirm a recheck, and reads
//     have no notice.
//   - The nodes then refuse all banned users, and return all acknowledged events, unless several
//     nodes were killed together.

const (
	platformRealm     = "platform"
	platformRoomCount = 4
	// platformRecoveryTime is how long the recovery may take, apart from leave_grace, failure
	// detection and the lag of DNS.
	platformRecoveryTime = 20 * time.Second
)

// platformCounters counts the faults and checks of the runs with the feature disposable.
type platformCounters struct {
	LaunchedInstances, FailedLookups, PlatformRecoveries uint64
	RemovalsConfirmed, RemovalsUnconfirmed               uint64
	RemovalsBypassingANode                               uint64 // the confirmed removals that a running node has missed
	PlatformEventsChecked, PlatformEventsExcused         uint64
}

type platformApp struct {
	run      *platformRun
	counters *platformCounters

	backends   map[*process]*jsonClient
	users      []*platformUser
	publishers []*process               // by the number of the event
	acked      [platformRoomCount][]int // the numbers of each room's acknowledged events
	// mayHaveLostCopies is true from when several nodes are killed together until the cluster has
	// recovered.
	mayHaveLostCopies bool
	isStopped         bool
}

type platformUser struct {
	name     string
	pages    []*jsonClient
	isDenied bool
	isBanned bool // the ban is confirmed

	confirmedBy *process    // the process that has reported the removal as complete, or nil
	firstHidden int         // the number of the first event after that
	coveredOn   []*instance // the nodes of which that process had to know
}

func (a *platformApp) configure(p *process, c *simnode.Config) {
	withTokens := simnode.Config{
		Realms:         []string{platformRealm},
		TokenLifetimes: map[string]time.Duration{platformRealm: tokenLifetime},
		Wall:           c.Wall,
	}
	realms, _, err := withTokens.RealmConfigs()
	if err != nil {
		panic(err)
	}

	realm := realms[0]
	realm.TopicHistories = route.TopicHistories{{
		Match: wamp.Prefix, Pattern: roomTopicPrefix,
		TopicLimits: route.TopicLimits{Events: 1000, Bytes: 1 << 20, MaxAge: time.Hour},
	}}
	realm.Roles = map[string]*route.RoleConfig{
		auth.RoleAnonymous: {Rules: historyRulesWith(wamp.ProcedureRecheckUser, wamp.ProcedureRevokeUser)},
		"user":             {Authorizer: &route.Authorizer{Procedure: authorizerProcedure, Lifetime: decisionLifetime}},
	}
	realm.HTTPProcedures = []*route.HTTPProcedure{
		{HTTPProcedureKey: route.HTTPProcedureKey{Realm: platformRealm, Procedure: authorizerProcedure}},
	}
	c.ExtraRealms = append(c.ExtraRealms, realm)

	onReady := c.Ready
	c.Ready = func() {
		onReady()
		p.simNode.Core.SetHTTPBackend(func(call *route.HTTPCall, done func()) { a.authorize(p, call, done) })
	}
}

func (a *platformApp) authorize(p *process, call *route.HTTPCall, done func()) {
	w := a.run.world
	args, _ := codec.ReadPayload(call.Serializer, call.Payload)
	isDenied := slices.ContainsFunc(a.users, func(u *platformUser) bool {
		return u.isDenied && u.name == dictValue(args[0], "authid")
	})

	w.scheduleAfter(w.randomDuration(0, 300*time.Millisecond), func() {
		_, call.Response.Payload = codec.AppendPayload(nil, wamp.JSON, []any{!isDenied}, nil)
		if !p.hasExited {
			done()
		}
	})
}

func (a *platformApp) start() {
	w := a.run.world
	onRandomNode := func(action func(*instance)) func() {
		return func() {
			if x := a.run.randomHostWhere((*instance).isServing); x != nil && !a.isStopped {
				action(x)
			}
		}
	}

	w.repeat(time.Second, onRandomNode(a.publish))
	w.repeat(5*time.Second, onRandomNode(a.replaceUser))
}

func (a *platformApp) stop() { a.isStopped = true }

func (a *platformApp) backendOn(x *instance) *jsonClient {
	if a.backends == nil {
		a.backends = map[*process]*jsonClient{}
	}
	if c := a.backends[x.process]; c == nil || c.conn.isClosed {
		a.backends[x.process] = x.world.connectJSON(x.site, platformRealm)
	}
	return a.backends[x.process]
}

func (a *platformApp) publish(x *instance) {
	n := len(a.publishers)
	room := n % platformRoomCount
	a.publishers = append(a.publishers, x.process)

	a.backendOn(x).request(func(reply []any) {
		if reply[0] == float64(wamp.Published) {
			a.acked[room] = append(a.acked[room], n)
		}
	}, wamp.Publish, `{"acknowledge":true},"%s%d",[%d]`, roomTopicPrefix, room, n)
}

// logIn uses a token without iat, so that the horizon cannot hide the loss of a ban.
func (u *platformUser) logIn(x *instance) *jsonClient {
	const start = startUnixMillis / 1000
	c := x.world.connectJSON(x.site, platformRealm)
	c.token = simnode.Token(fmt.Sprintf(`{"sub":%q,"exp":%d}`, u.name, start+3600))
	return c
}

// replaceUser removes the newest user through a node, and adds another one.
func (a *platformApp) replaceUser(via *instance) {
	if n := len(a.users); n > 0 {
		a.removeUser(a.users[n-1], via)
	}

	u := &platformUser{name: fmt.Sprint("user", len(a.users))}
	a.users = append(a.users, u)

	for _, x := range a.run.replicas() {
		page := u.logIn(x)
		page.onEvent = func(event []any) {
			n := firstArgumentAsInt(event[4])
			mustBeHidden := a.publishers[n] == u.confirmedBy && n >= u.firstHidden
			if mustBeHidden && slices.Contains(u.coveredOn, x) {
				x.world.reportViolation(
					"disposable: %s gets event %d on %s, which %v has published after confirming the removal",
					u.name, n, x.name, u.confirmedBy)
			}
		}

		page.request(func([]any) {}, wamp.Subscribe, `{"match":"prefix"},%q`, roomTopicPrefix)
		u.pages = append(u.pages, page)
	}
}

func (a *platformApp) removeUser(u *platformUser, via *instance) {
	w := via.world
	p := via.process
	procedure := pickRandom(w.random, []string{wamp.ProcedureRecheckUser, wamp.ProcedureRevokeUser})
	u.isDenied = procedure == wamp.ProcedureRecheckUser

	sentAt := w.now
	hasJoined := via.isSettled || p.simNode.Readiness().Reason == cluster.ReasonReady
	replicas := a.run.replicas()

	a.backendOn(via).request(func(reply []any) {
		w.logf("%s(%s) on %v returns %v", procedure, u.name, p, reply)
		confirmed, isComplete := parseConfirmations(reply)
		if !isComplete {
			a.counters.RemovalsUnconfirmed++
			for _, page := range u.pages {
				page.conn.close()
			}
			return
		}

		// A complete result must count each node that via had to know and could not have forgotten.
		replicas = slices.DeleteFunc(replicas, func(x *instance) bool { return !x.isServing() })
		var required []string
		for _, x := range replicas {
			isListed := x == via || (via.listedSince[x] != 0 && via.listedSince[x] < sentAt-lookupTolerance)
			isMember := x.isSettled && hasJoined
			if isListed || isMember {
				u.coveredOn = append(u.coveredOn, x)
			}
			if isListed || (isMember && !x.mayBeForgotten) {
				required = append(required, x.name)
			}
		}
		if confirmed < len(required) {
			w.reportViolation("disposable: %s on %v returns %v, although it has to cover %v",
				procedure, p, reply[3], required)
		}

		a.counters.RemovalsConfirmed++
		countIf(&a.counters.RemovalsBypassingANode, confirmed < len(u.coveredOn))
		u.confirmedBy = p
		u.firstHidden = len(a.publishers)
		u.isBanned = !u.isDenied
	}, wamp.Call, `{},%q,[%q]`, procedure, u.name)
}

func parseConfirmations(reply []any) (confirmed int, isComplete bool) {
	if !callSucceeded(reply) {
		return 0, false
	}
	result := reply[3].([]any)[0].(map[string]any)
	return int(result["confirmed"].(float64)), len(result["unconfirmed"].([]any)) == 0
}

// checkRecovery waits until the cluster has recovered from an operation, and then checks its data.
func (a *platformApp) checkRecovery(operation string) {
	w := a.run.world
	deadline := w.now + int64(a.run.dns.maxLag+w.params.maxFailureReportDelay+w.params.leaveGrace+platformRecoveryTime)

	for _, x := range a.run.replicas() {
		for len(w.violations) == 0 {
			problem := a.problemOf(x)
			if problem == "" {
				break
			}

			if w.now > deadline {
				w.reportViolation("disposable: %s does not recover from the %s: %s", x.name, operation, problem)
			}
			w.advanceRandomTime(time.Second, 2*time.Second)
		}
	}
	if len(w.violations) > 0 {
		return
	}

	a.counters.PlatformRecoveries++
	for _, x := range a.run.replicas() {
		a.checkData(x, operation)
		x.isSettled = true
		x.mayBeForgotten = false
	}
	a.mayHaveLostCopies = false
}

// problemOf returns why a node has not recovered yet, or "".
func (a *platformApp) problemOf(x *instance) string {
	w := x.world
	n := x.process.simNode
	var reply []any
	a.backendOn(x).request(func(m []any) { reply = m }, wamp.Call, `{},%q,["nobody"]`, wamp.ProcedureRecheckUser)
	w.waitFor(callTimeout, func() bool { return reply != nil })
	if !isConfirmedByAll(reply, len(a.run.replicas())) {
		return fmt.Sprint("a recheck returns ", reply)
	}

	var verdict *safety.Verdict
	n.Later(0, func() { n.Cluster().CheckStop(safety.Options{}, func(v safety.Verdict) { verdict = &v }) })
	hasVerdict := w.waitFor(waitTimeout, func() bool { return verdict != nil })
	if !hasVerdict || !verdict.IsSafe() {
		return fmt.Sprint("wait reports ", verdict)
	}

	// Three outages in quick succession make a peer late, which has to end by the same deadline.
	if w.drawSlowLinkPolicy() != config.PausePublishers && x.site.hasLatePeer() {
		return "its reads go on without a late peer"
	}

	return ""
}

func (a *platformApp) checkData(x *instance, operation string) {
	w := x.world
	reader := w.connectJSON(x.site, platformRealm)
	pendingReads := platformRoomCount
	defer reader.conn.close()

	for room, acked := range a.acked {
		acked = slices.Clone(acked)
		reader.readHistory(fmt.Sprint(roomTopicPrefix, room), func(got historyResult) {
			pendingReads--
			a.counters.PlatformEventsChecked += uint64(len(acked))
			missing := slices.DeleteFunc(acked, func(n int) bool { return slices.Contains(got.values, n) })
			if got.isIncomplete || (len(missing) > 0 && !a.mayHaveLostCopies) {
				w.reportViolation("disposable: after the %s, room %d on %s lacks %v, and has the notice %v",
					operation, room, x.name, missing, got.reason)
			}

			a.counters.PlatformEventsExcused += uint64(len(missing))
			a.acked[room] = slices.DeleteFunc(a.acked[room], func(n int) bool { return slices.Contains(missing, n) })
		})
	}

	var logins []*jsonClient
	for _, u := range a.users {
		if u.isBanned {
			logins = append(logins, u.logIn(x))
		}
	}

	isUnrefused := func(c *jsonClient) bool { return c.closeReason != wamp.ErrRevoked }
	isDone := w.waitFor(callTimeout, func() bool {
		return pendingReads == 0 && !slices.ContainsFunc(logins, isUnrefused)
	})
	if !isDone && !w.isAborted() {
		w.reportViolation("disposable: after the %s, %s has admitted a banned user, or %d reads have no result",
			operation, x.name, pendingReads)
	}
}

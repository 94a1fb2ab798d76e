package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// An application keeps the members of its boards in a database, which its authorizer reads slowly,
// and sometimes not at all. It adds and removes members, and calls both forms of
// kleeblatt.user.recheck. Its users have pages (authorizer_pages.go) in a realm that the ledger
// does not record. check_authorizer.go has the rules.

const (
	boardRealm          = "boards"
	boardCount          = 10
	authorizerProcedure = "app.authorize"
	noteTopic           = "notes" // a rule lets every user publish here
	decisionLifetime    = 10 * time.Second
)

var boardUsers = []string{"ann", "bob"}

func boardURI(i int) string { return fmt.Sprint("board.", i) }

type boardKey struct{ user, board string }

// boardAccess is a row of the database, and the checker's record of it.
type boardAccess struct {
	removal             *boardRemoval // nil while the user is a member
	allowedAt, deniedAt int64         // when the authorizer last sent each decision
}

// boardApp is the application's backend.
type boardApp struct {
	world    *World
	workload *workload

	usesCallee     bool // the authorizer is a registered procedure instead of a URL
	isStrict       bool
	isCacheable    bool
	keepsOnRenewal bool
	maxDelay       time.Duration
	troubleShare   float64 // the share of the decisions that are very slow, fail or hang

	access       map[boardKey]*boardAccess
	services     map[*process]*boardService
	pages        []*boardPage // including the closed ones
	callers      []*boardClient
	relay        boardRelay
	exitCount    int
	isStopped    bool
	needsCallees bool // new services register the authorizer
}

// boardService is the backend's session on one process.
type boardService struct {
	*boardClient
	getsNotes bool
}

func authorizerHooks(w *World) featureHooks {
	random := w.randomFor("authorizer settings")
	a := &boardApp{
		world:    w,
		access:   map[boardKey]*boardAccess{},
		services: map[*process]*boardService{},

		usesCallee:     random.IntN(5) == 0,
		isStrict:       random.IntN(4) == 0,
		isCacheable:    random.IntN(3) == 0,
		keepsOnRenewal: random.IntN(3) == 0,
		maxDelay:       pickRandom(random, []time.Duration{5 * time.Millisecond, 100 * time.Millisecond, time.Second}),
		troubleShare:   pickRandom(random, []float64{0, 0.02, 0.1, 0.3}),
	}

	for _, user := range boardUsers {
		for i := range boardCount {
			a.access[boardKey{user, boardURI(i)}] = &boardAccess{}
		}
	}

	return featureHooks{
		configure: a.configure, start: a.start, stopActions: a.stop, runFinalChecks: a.runFinalChecks,
		onProcessExit: func(*process) { a.exitCount++ },
	}
}

func (a *boardApp) configure(p *process, c *simnode.Config) {
	withTokens := simnode.Config{
		Realms:         []string{boardRealm},
		TokenLifetimes: map[string]time.Duration{boardRealm: tokenLifetime},
		Wall:           c.Wall,
	}
	realms, _, err := withTokens.RealmConfigs()
	if err != nil {
		panic(err)
	}

	rules := func(list ...auth.Rule) *auth.Rules {
		compiled, err := auth.NewRules(list)
		if err != nil {
			panic(err)
		}
		return compiled
	}

	realm := realms[0]
	call := auth.ActionsOf(auth.Call)
	realm.Strict = a.isStrict
	realm.Roles = map[string]*route.RoleConfig{
		auth.RoleAnonymous: {Rules: rules(
			auth.Rule{Match: wamp.Prefix, Allow: auth.ActionsOf(auth.Publish, auth.Subscribe)},
			auth.Rule{URI: authorizerProcedure, Allow: auth.ActionsOf(auth.Register)},
			auth.Rule{URI: wamp.ProcedureRecheckUser, Allow: call},
		)},
		"user": {
			Rules: rules(auth.Rule{URI: noteTopic, Allow: auth.ActionsOf(auth.Publish)},
				auth.Rule{URI: wamp.ProcedureAddTestament, Allow: call}),
			Authorizer: &route.Authorizer{
				Procedure:     authorizerProcedure,
				Lifetime:      decisionLifetime,
				KeepOnRenewal: a.keepsOnRenewal,
			},
		},
	}

	if !a.usesCallee {
		realm.HTTPProcedures = []*route.HTTPProcedure{
			{HTTPProcedureKey: route.HTTPProcedureKey{Realm: boardRealm, Procedure: authorizerProcedure}},
		}
	}
	c.ExtraRealms = append(c.ExtraRealms, realm)

	onReady := c.Ready
	c.Ready = func() {
		onReady()
		p.simNode.Core.SetHTTPBackend(func(call *route.HTTPCall, done func()) { a.serveHTTP(p, call, done) })
		if !a.isStopped {
			a.connectService(p.site)
		}
	}
}

func (a *boardApp) start(t *workload) {
	a.workload = t
	a.needsCallees = a.usesCallee

	a.repeat(time.Second, a.changeMembership)
	a.repeat(time.Second, func() { a.publish(a.randomBoard()) })
	if a.world.plan.has(withStrangers) {
		a.relay.start(a)
	}

	for i := range 2 + a.world.random.IntN(3) {
		a.startPages(boardUsers[i%len(boardUsers)])
	}
}

// repeat runs an action at random intervals, until the actions stop.
func (a *boardApp) repeat(meanInterval time.Duration, action func()) {
	w := a.world
	w.scheduleAfter(w.plan.interval(withAuthorizer, w.randomDuration(0, 2*meanInterval)), func() {
		if !a.isStopped {
			action()
			a.repeat(meanInterval, action)
		}
	})
}

// stop repairs the authorizer, and ends the sessions that may have calls in flight, which the final
// check would take for leaks.
func (a *boardApp) stop() {
	a.isStopped = true
	a.troubleShare = 0
	a.maxDelay = time.Millisecond

	for _, c := range a.callers {
		c.conn.close()
	}
	if a.usesCallee {
		a.needsCallees = false
		for _, s := range a.world.sites {
			if service := a.services[s.process]; service != nil {
				service.conn.close()
			}
		}
	}
}

func (a *boardApp) randomBoard() string { return boardURI(a.world.random.IntN(boardCount)) }

// decide reads the database at once, and later responds with the arguments of a result, or with nil
// for a failure.
func (a *boardApp) decide(args []any, timeout time.Duration, respond func(result []any)) {
	w := a.world
	key := boardKey{dictValue(args[0], "authid").(string), args[1].(string)}
	access := a.access[key]
	isAllowed := access.removal == nil

	delay := w.randomDuration(0, a.maxDelay)
	fails := false
	if w.withProbability(a.troubleShare) {
		delay = pickRandom(w.random, []time.Duration{delay, w.randomDuration(time.Second, timeout), timeout})
		fails = delay == timeout || delay <= a.maxDelay
	}
	w.logf("the authorizer reads %v: %t, responds after %v, fails: %t", key, isAllowed, delay, fails)

	w.scheduleAfter(delay, func() {
		switch {
		case fails:
			respond(nil)
			return
		case isAllowed:
			access.allowedAt = w.now
		default:
			access.deniedAt = w.now
		}
		respond([]any{codec.Dict{{Key: "allow", Value: isAllowed}, {Key: "cache", Value: a.isCacheable}}})
	})
}

func (a *boardApp) serveHTTP(p *process, call *route.HTTPCall, done func()) {
	args, _ := codec.ReadPayload(call.Serializer, call.Payload)
	a.decide(args, call.Timeout, func(result []any) {
		_, call.Response.Payload = codec.AppendPayload(nil, wamp.JSON, result, nil)
		if cause := call.Validate(&call.Response); cause != "" {
			call.Response = route.HTTPResponse{ErrorURI: wamp.ErrUnavailable, FailureText: cause, FailureCause: cause}
		}

		if !p.hasExited {
			done()
		}
	})
}

func (a *boardApp) connectService(s *site) {
	service := &boardService{boardClient: a.connect(s, "")}
	service.onWelcome = func() {
		a.services[service.conn.process] = service
		service.request(wamp.Subscribe, func(m *codec.Message) {
			service.getsNotes = m.Type == wamp.Subscribed
		}, `{},%q`, noteTopic)
		if a.needsCallees {
			service.request(wamp.Register, func(*codec.Message) {}, `{"invoke":"roundrobin"},%q`, authorizerProcedure)
		}
	}

	service.onPush = func(m *codec.Message) {
		args, _ := codec.ReadPayload(wamp.JSON, m.Payload)
		switch id := m.Request; m.Type {
		case wamp.Event:
			a.pages[args[0].(uint64)].checkNote(service, args[1].(uint64))
		case wamp.Invocation:
			a.decide(args, 6*time.Second, func(result []any) {
				_, payload := codec.AppendPayload(nil, wamp.JSON, result, nil)
				service.conn.send(codec.AppendYield(nil, wamp.JSON, id, false, payload))
			})
		}
	}
}

// publish publishes the current time to a board, on a random node.
func (a *boardApp) publish(board string) {
	service := a.services[pickRandom(a.world.random, a.world.sites).process]
	if service != nil {
		service.request(wamp.Publish, nil, `{},%q,[%[1]q,%d]`, board, a.world.now)
	}
}

// changeMembership adds a user to a board, or removes and then rechecks one.
func (a *boardApp) changeMembership() {
	w := a.world
	key := boardKey{pickRandom(w.random, boardUsers), a.randomBoard()}
	access := a.access[key]
	if access.removal != nil {
		w.logf("%v becomes a member", key)
		access.removal = nil
		return
	}

	waits := w.withProbability(0.5)
	a.removeMember(key, waits)
	if w.withProbability(0.5) { // the second recheck arrives while the first is running
		w.scheduleAfter(w.randomDuration(0, a.maxDelay), func() {
			a.removeMember(boardKey{key.user, a.randomBoard()}, waits)
		})
	}
}

func (a *boardApp) removeMember(key boardKey, waits bool) {
	w := a.world
	access := a.access[key]
	if access.removal != nil || a.isStopped {
		return
	}

	w.logf("%v is no longer a member", key)
	r := &boardRemoval{boardKey: key, waits: waits, exitsBefore: a.exitCount, skewsBefore: w.counters.Skews}
	access.removal = r

	c := a.connect(pickRandom(w.random, w.sites), "")
	a.callers = append(slices.DeleteFunc(a.callers, func(c *boardClient) bool { return c.conn.isClosed }), c)

	c.onWelcome = func() {
		sentAt := w.now
		c.request(wamp.Call, func(m *codec.Message) {
			if m.Type == wamp.Result {
				args, _ := codec.ReadPayload(wamp.JSON, m.Payload)
				a.checkRecheckResult(r, c, sentAt, args[0])
			}
			c.conn.close()
		}, `{},%q,[%q],{"wait":%t}`, wamp.ProcedureRecheckUser, key.user, r.waits)
	}
}

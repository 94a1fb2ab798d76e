package routertest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
)

// Cluster is a set of nodes with their workers and tables, connected by queues that a test drains
// in order or at random. It gives the same guarantees as the real wiring: each queue is FIFO, and a
// frame is delivered only after the table changes that its sender made before it.
type Cluster struct {
	T                testing.TB
	Nodes            []*Node
	conns            map[session.Conn]*Client
	queues           map[queueKey]*actionQueue
	queuesByFirstUse []*actionQueue
	queueOrderRand   *rand.Rand // picks the next queue; nil: queues are drained in the order of their first use
	Now              int64
	lastConnID       session.Conn
	randomID         func() uint64 // generates the publication ids of meta events

	// while set, payload conversions that run outside the event loop (FxConvertPayload) do not
	// complete
	HoldConversions bool
}

// Node has the workers and tables of one node.
type Node struct {
	Cluster             *Cluster
	Index               int
	Realms              *route.Realms
	Tables              *tables.Tables
	Directory           *tables.Directory
	Retention           *tables.Retention
	Rooms               *tables.Rooms
	Workers             []*worker.Worker
	tableEffects        []tables.Effect
	changesSent         int   // the number of changes that this node has made to its set
	changesApplied      []int // the number of each other node's changes that this node has applied, by node index
	ownSetElements      map[string]bool
	ForwardedFrameCount int
	PostedFrameCount    int
	ConversionCount     int  // the number of payload conversions that ran outside the event loop
	isPartitioned       bool // the node is isolated, so forward frames to and from it are dropped
}

// Client is a connection, with or without a session, and the messages that it has received.
type Client struct {
	leavesRequests bool // the client has disconnected while its inbox had messages

	Name        string
	Node        *Node
	WorkerIndex int
	ID          session.Conn
	Serializer  wamp.Serializer
	Closed      bool // the connection is closed, so the worker must send it no further message
	// Disconnected is true once the worker has been notified that the connection has ended.
	Disconnected bool
	Paused       bool
	Received     []string
	OnReceive    func(kind string, msg []byte) // called with each message (kind is "") and each connection event
}

// queueKey identifies a message queue between two workers. The worker index -1 stands for a node's
// routing tables.
type queueKey struct{ fromNode, fromWorker, toNode, toWorker, lane int }

type actionQueue struct {
	items []queuedAction
}

type queuedAction struct {
	isReady func() bool
	run     func()
}

var testRealms = []route.RealmConfig{
	{Name: "r"}, {Name: "r2"}, {Name: "strict", Strict: true}, {Name: "stricturi", StrictURI: true},
	{Name: "never", Disclosure: route.DiscloseNever}, {Name: "always", Disclosure: route.DiscloseAlways},
	{
		Name:  "ruled",
		Auth:  authWithAdmin("ruled"),
		Roles: map[string]*route.RoleConfig{auth.RoleAnonymous: {Rules: anonymousRules}},
	},
	{
		Name:         "ruled.only",
		Disclosure:   route.DiscloseByRules,
		LikeCrossbar: true,
		Auth:         authWithAdmin("ruled.only"),
		Roles:        map[string]*route.RoleConfig{auth.RoleAnonymous: {Rules: anonymousRules}},
	},
	{
		Name:       "ruled.never",
		Disclosure: route.DiscloseNever,
		Auth:       authWithAdmin("ruled.never"),
		Roles:      map[string]*route.RoleConfig{auth.RoleAnonymous: {Rules: anonymousRules}},
	},
	{
		Name: "asked",
		Roles: map[string]*route.RoleConfig{
			auth.RoleAnonymous: {
				Rules:      anonymousRules,
				Authorizer: &route.Authorizer{Procedure: "com.auth.ask", Realm: "ruled", Lifetime: 10 * time.Second},
			},
			"other": {Authorizer: &route.Authorizer{Procedure: "com.auth.own"}},
		},
	},
	{Name: "dyn", Auth: authWithCallout("dyn")},
	{
		Name: "small", Auth: authWithAdmin("small"),
		Limits: route.SessionLimits{Sessions: 3, Subscriptions: 1, Registrations: 1, Calls: 1, Invocations: 1},
		Roles: map[string]*route.RoleConfig{
			auth.RoleAnonymous: {Limits: route.SessionLimits{Sessions: 2, Subscriptions: 2, MessageBytes: 1000}},
		},
	},
	{
		Name:  "trusted",
		Auth:  authWithAdmin("trusted"),
		Roles: map[string]*route.RoleConfig{auth.RoleAnonymous: {Trust: new(uint32)}},
	},
	{
		Name: "everything", Disclosure: route.DiscloseAlways,
		Limits: route.SessionLimits{Rate: 1 << 20, Burst: 1 << 24, Sessions: 1000},
		Roles: map[string]*route.RoleConfig{auth.RoleAnonymous: {
			Rules: anonymousRules, Authorizer: &route.Authorizer{Procedure: "com.auth.ask", Realm: "ruled"},
			Trust:  new(uint32),
			Limits: route.SessionLimits{Calls: 100, Invocations: 100},
		}},
	},
	{Name: "ending", Roles: map[string]*route.RoleConfig{auth.RoleAnonymous: {Rules: allowMetaCallRules}}},
	{Name: "everywhere", Roles: map[string]*route.RoleConfig{auth.RoleAnonymous: {Rules: allowAllRules}}},
	{Name: "like", LikeCrossbar: true},
	{Name: "rated", Limits: route.SessionLimits{Rate: 100, Burst: 50}},
}

// testTemplates are the templates from which realms are created on demand. There can be at most
// maxOnDemandRealms such realms.
var testTemplates = []route.RealmTemplate{
	{Pattern: "tenant.*"}, {Pattern: "closed.*", RealmConfig: route.RealmConfig{Auth: authWithAdmin("closed")}},
}

const maxOnDemandRealms = 4

// anonymousRules are the permissions of anonymous sessions in realms with rules.
var anonymousRules = func() *auth.Rules {
	all := auth.ActionsOf(auth.Call, auth.Register, auth.Publish, auth.Subscribe)
	r, err := auth.NewRules([]auth.Rule{
		{URI: "com.open.", Match: wamp.Prefix, Allow: all},
		{URI: "com.open.secret", Match: wamp.Prefix, Deny: auth.ActionsOf(auth.Subscribe, auth.Call)},
		{URI: "com..status", Match: wamp.Wildcard, Allow: auth.ActionsOf(auth.Subscribe)},
		{URI: "com.one", Allow: all},
		{URI: "com.auth.", Match: wamp.Prefix, Allow: auth.ActionsOf(auth.Register)},
		{
			URI:      "com.named.",
			Match:    wamp.Prefix,
			Allow:    auth.ActionsOf(auth.Call, auth.Publish),
			Disclose: auth.ActionsOf(auth.Call, auth.Publish),
		},
		{URI: "wamp.session.count", Allow: auth.ActionsOf(auth.Call)},
		{URI: "wamp.session.add_testament", Allow: auth.ActionsOf(auth.Call)},
		{URI: "wamp.session.on_join", Allow: auth.ActionsOf(auth.Subscribe)},
	})
	if err != nil {
		panic(err)
	}
	return r
}()

// allowAllRules allow every URI. allowMetaCallRules also allow the meta procedures that end other
// sessions, subscriptions and registrations.
var (
	allowAllRules      = MustCompileRules(allowAllRule)
	allowMetaCallRules = MustCompileRules(allowAllRule,
		auth.Rule{URI: "wamp.", Match: wamp.Prefix, Allow: auth.ActionsOf(auth.Call)})
	allowAllRule = auth.Rule{
		Match: wamp.Prefix,
		Allow: auth.ActionsOf(auth.Call, auth.Register, auth.Publish, auth.Subscribe),
	}
)

// MustCompileRules compiles the rules of a role, and panics if they are invalid.
func MustCompileRules(list ...auth.Rule) *auth.Rules {
	r, err := auth.NewRules(list)
	if err != nil {
		panic(err)
	}
	return r
}

// authWithAdmin admits anonymous sessions and one user, "boss", whose role has no rules.
func authWithAdmin(realm string) *auth.Realm {
	r, err := auth.NewRealm(auth.RealmConfig{
		Name:      realm,
		Anonymous: true,
		Users:     []auth.User{{AuthID: "boss", Role: "admin", Ticket: "sesame"}},
	})
	if err != nil {
		panic(err)
	}
	return r
}

// authWithCallout has the user "boss", and an auth callout for all other logins.
func authWithCallout(realm string) *auth.Realm {
	r, err := auth.NewRealm(auth.RealmConfig{
		Name: realm, Users: []auth.User{{AuthID: "boss", Role: "admin", Ticket: "sesame"}}, Roles: []string{"guest"},
		Authenticators: []*auth.Authenticator{{
			Procedure: "com.auth.who", Realm: "ruled",
			Methods: []string{
				auth.MethodTicket, auth.MethodCRA, auth.MethodScram, auth.MethodCryptosign, auth.MethodAnonymous,
				auth.MethodCertificate,
			},
		}},
	})
	if err != nil {
		panic(err)
	}
	return r
}

func New(t testing.TB, nodes, workers int, seed uint64, limits session.Limits) *Cluster {
	c := &Cluster{
		T:        t,
		conns:    map[session.Conn]*Client{},
		queues:   map[queueKey]*actionQueue{},
		Now:      1,
		randomID: rand.New(rand.NewPCG(3, seed)).Uint64,
	}
	if seed != 0 {
		c.queueOrderRand = rand.New(rand.NewPCG(seed, 1))
	}
	for i := range nodes {
		realms, err := route.NewRealmsWithTemplates(testRealms, testTemplates, maxOnDemandRealms)
		if err != nil {
			t.Fatal(err)
		}
		n := &Node{
			Cluster:        c,
			Index:          i,
			Realms:         realms,
			changesApplied: make([]int, nodes),
			ownSetElements: map[string]bool{},
		}
		n.Tables = tables.New(tables.Config{NodeName: fmt.Sprint("n", i), Key: []byte("key"), Realms: realms})
		n.Directory = tables.NewDirectory(tables.DirectoryConfig{Realms: realms})
		n.Retention = tables.NewRetention(tables.RetentionConfig{
			NodeName:          fmt.Sprint("n", i),
			Realms:            realms,
			MaxEventsPerRealm: 8,
		})
		n.Rooms = tables.NewRooms(stubPresenceHost{}, realms, ResumeGrace, c.Now)
		n.Tables.TellBy(n.Directory)
		for w := range workers {
			random := rand.New(rand.NewPCG(uint64(i)<<8|uint64(w), seed))
			n.Workers = append(n.Workers, worker.NewWorker(session.Config{
				Index: w, Count: workers, Node: fmt.Sprint("n", i), Realms: realms, Rand: random.Uint64, Agent: "test",
				Limits: limits, NumbersInvocationsFromOne: true,
			}))
		}
		c.Nodes = append(c.Nodes, n)
	}
	return c
}

// SlotOf returns the slot that node i uses for node j. nodeIndexOfSlot is its inverse.
func SlotOf(i, j int) route.NodeSlot {
	if j < i {
		return route.NodeSlot(j + 1)
	}
	return route.NodeSlot(j)
}

func nodeIndexOfSlot(i int, s route.NodeSlot) int {
	if int(s) <= i {
		return int(s) - 1
	}
	return int(s)
}

func (c *Cluster) enqueueAction(r queueKey, ready func() bool, run func()) {
	q := c.queues[r]
	if q == nil {
		q = &actionQueue{}
		c.queues[r] = q
		c.queuesByFirstUse = append(c.queuesByFirstUse, q)
	}
	q.items = append(q.items, queuedAction{ready, run})
}

// Step runs one item of one queue. It returns false if no item is ready.
func (c *Cluster) Step() bool {
	var runnable []*actionQueue
	for _, q := range c.queuesByFirstUse {
		if len(q.items) > 0 && (q.items[0].isReady == nil || q.items[0].isReady()) {
			runnable = append(runnable, q)
			if c.queueOrderRand == nil {
				break
			}
		}
	}
	if len(runnable) == 0 {
		return false
	}
	q := runnable[0]
	if c.queueOrderRand != nil {
		q = runnable[c.queueOrderRand.IntN(len(runnable))]
	}
	item := q.items[0]
	q.items = q.items[1:]
	item.run()
	return true
}

func (c *Cluster) Settle() {
	for i := 0; c.Step(); i++ {
		if i > 1_000_000 {
			c.T.Fatal("the cluster does not come to rest")
		}
	}
}

// Feed passes one input to a worker and executes the resulting effects. It overwrites the input's
// bytes afterwards, because the worker must not retain them.
func (n *Node) Feed(worker int, in worker.Input) {
	in.Now = n.Cluster.Now
	in.Bytes = append([]byte(nil), in.Bytes...)
	fx := n.Workers[worker].Step(&in, nil)
	for i := range in.Bytes {
		in.Bytes[i] = 0xc1
	}
	for i := range fx {
		n.execEffect(worker, &fx[i])
	}
}

func (n *Node) execEffect(index int, e *session.Effect) {
	c := n.Cluster
	switch e.Kind {
	case session.FxSend:
		n.sendToClient(e.Conn, e.Bytes)
	case session.FxFanout:
		for _, conn := range e.Conns {
			n.sendToClient(conn, n.Workers[index].Message(e))
		}
	case session.FxClose, session.FxResetConnection:
		conn := c.conns[e.Conn]
		if conn.Closed {
			c.T.Errorf("%s: closed twice", conn.Name)
		}
		conn.Closed = true
		if e.Kind == session.FxResetConnection {
			conn.OnReceive("reset", nil)
		} else {
			conn.OnReceive("closed", nil)
		}
		c.enqueueAction(queueKey{n.Index, -2, n.Index, index, int(e.Conn)}, nil, func() { c.Disconnect(conn) })
	case session.FxWakeAt:
		// the tick is due at the end of this loop iteration; later deadlines expire only when a
		// test sends a tick
		if e.N <= c.Now {
			c.enqueueAction(queueKey{n.Index, -3, n.Index, index, 0}, nil, func() {
				n.Feed(index, worker.Input{Kind: worker.InTick})
			})
		}
	case session.FxConvertPayload:
		job := n.Workers[index].Conversion()
		c.enqueueAction(queueKey{n.Index, -4, n.Index, index, 0}, func() bool { return !c.HoldConversions }, func() {
			job.Run()
			n.ConversionCount++
			n.Feed(index, worker.Input{Kind: worker.InPayloadConverted})
		})
	case session.FxPause:
		c.conns[e.Conn].Paused = true
		c.conns[e.Conn].OnReceive("paused", nil)
	case session.FxResume:
		c.conns[e.Conn].Paused = false
		c.conns[e.Conn].OnReceive("resumed", nil)
	case session.FxPostToWorker:
		n.PostedFrameCount++
		if int(e.Worker) == index {
			c.T.Error("a worker posts to itself")
		}
		b := append([]byte(nil), e.Bytes...)
		to := int(e.Worker)
		c.enqueueAction(queueKey{n.Index, index, n.Index, to, 0}, nil, func() {
			n.Feed(to, worker.Input{Kind: worker.InFrame, Bytes: b})
		})
	case session.FxForward:
		n.ForwardedFrameCount += e.Nodes.Len()
		b := append([]byte(nil), e.Bytes...)
		lane := int(e.Lane % 4)
		for slot := range e.Nodes.Each {
			at := nodeIndexOfSlot(n.Index, route.NodeSlot(slot))
			if at >= len(c.Nodes) {
				continue // a node that exists only in the test's inputs
			}
			c.enqueueAction(queueKey{n.Index, index, n.Index, -1, 0}, nil, func() {
				n.forwardFrame(c.Nodes[at], lane, b)
			})
		}
	case session.FxPropose:
		op := *e.Op
		token := e.Token
		c.enqueueAction(queueKey{n.Index, index, n.Index, -1, 0}, nil, func() { n.propose(op, token) })
	case session.FxNotifyClusterLoop:
		op := *e.Op
		c.enqueueAction(queueKey{n.Index, index, n.Index, -1, 0}, nil, func() {
			if op.Kind == route.OpSubscribed || op.Kind == route.OpUnsubscribed {
				n.tableEffects = n.Tables.Subscriber(&op, n.tableEffects)
			} else if op.Kind == route.OpCheckSettled {
				c.enqueueAction(queueKey{n.Index, -1, n.Index, index, 0}, nil, func() {
					n.Feed(index, worker.Input{Kind: worker.InTablesSettled, On: true})
				})
			} else if op.Kind >= route.OpLeaveRoom && op.Kind <= route.OpUnwatchRoom {
				n.tableEffects = n.Rooms.Notify(&op, c.Now, n.tableEffects)
			} else if e := n.Directory.OwnTestament([]byte(op.Element)); op.Kind == route.OpRetain && e != "" {
				n.tableEffects = n.Retention.RetainTestament(n.Directory, e, n.Cluster.Now,
					n.Tables.Stamp(n.Cluster.Now/1e6), n.tableEffects)
			} else if op.Kind == route.OpRetain {
				n.tableEffects = n.Retention.Retain(op.Realm, []byte(op.Element), op.RetainFor, op.Version,
					n.tableEffects)
			} else {
				n.tableEffects = n.Directory.Propose(&op, n.tableEffects)
			}
			n.execTableEffects()
		})
	case session.FxQuery:
		q := e.Query
		token := e.Token
		c.enqueueAction(queueKey{n.Index, index, n.Index, -1, 0}, nil, func() {
			a := n.respondToMetaQuery(q)
			c.enqueueAction(queueKey{n.Index, -1, n.Index, index, 0}, nil, func() {
				n.Feed(index, worker.Input{Kind: worker.InQueryResponse, Token: token, Response: &a})
			})
		})
	}
}

func (n *Node) sendToClient(id session.Conn, b []byte) {
	conn := n.Cluster.conns[id]
	if conn.leavesRequests {
		return // the session outlasts its connection to handle them, and the transport drops the responses
	}
	if conn.Closed {
		n.Cluster.T.Errorf("%s: a message behind the last one: %x", conn.Name, b)
		return
	}
	conn.OnReceive("", b)
}

func (n *Node) propose(op route.Op, token uint64) {
	if op.Kind == route.OpJoinRoom || op.Kind == route.OpSetPresenceState {
		n.tableEffects = n.Rooms.Propose(&op, token, n.Cluster.Now, n.tableEffects)
	} else if op.Kind == route.OpTestamentDue {
		n.tableEffects = append(n.tableEffects,
			tables.Effect{Kind: tables.TxProposalResult, Worker: op.Worker, Token: token})
	} else {
		n.tableEffects = n.Tables.Propose(op, token, n.Cluster.Now/1e6, n.tableEffects)
	}
	n.execTableEffects()
}

// execTableEffects executes the effects of the tables. A barrier completes when all nodes that are
// not partitioned have applied the changes sent before it. If a node refuses a claim, its refusal
// arrives before the barrier completes.
func (n *Node) execTableEffects() {
	for i := 0; i < len(n.tableEffects); i++ {
		switch e := n.tableEffects[i]; e.Kind {
		case tables.TxPropose:
			if e.Op.Add == n.ownSetElements[e.Op.Element] {
				n.Cluster.T.Errorf("element added twice or removed twice: %q", e.Op.Element)
			}
			n.ownSetElements[e.Op.Element] = e.Op.Add
			if tables.IsDirectoryProposal(e.Token) {
				n.tableEffects = n.Directory.Applied(e.Token, n.tableEffects)
			} else {
				n.tableEffects = n.Tables.Applied(e.Token, n.tableEffects)
			}
			n.changesSent++
			for _, to := range n.Cluster.Nodes {
				if to != n {
					n.Cluster.enqueueAction(queueKey{n.Index, -1, to.Index, -1, 0}, nil, func() {
						to.applyRemoteChange(n, e.Op)
					})
				}
			}
		case tables.TxProposalResult:
			n.Tables.Commit()
			n.Cluster.enqueueAction(queueKey{n.Index, -1, n.Index, int(e.Worker), 0}, nil, func() {
				n.Feed(int(e.Worker), worker.Input{Kind: worker.InProposalResult, Token: e.Token, ID: e.ID, Err: e.Err})
			})
		case tables.TxBarrier:
			requiredChanges := n.changesSent
			var others []*Node
			for _, o := range n.Cluster.Nodes {
				if o != n && !o.isPartitioned && !n.isPartitioned {
					others = append(others, o)
				}
			}
			n.Cluster.enqueueAction(queueKey{n.Index, -3, n.Index, -1, int(e.Token)}, func() bool {
				return !slices.ContainsFunc(others, func(o *Node) bool {
					return o.changesApplied[n.Index] < requiredChanges
				})
			}, func() {
				n.tableEffects = n.Tables.Barrier(e.Token, len(others), len(others), n.tableEffects)
				n.execTableEffects()
			})
		case tables.TxRefuseClaim:
			owner := n.Cluster.Nodes[nodeIndexOfSlot(n.Index, e.Node)]
			owner.tableEffects = owner.Tables.RefusedBy(e.Op.Element, owner.tableEffects)
			owner.execTableEffects()
		case tables.TxNotifyTakeover:
			to := n.Cluster.Nodes[nodeIndexOfSlot(n.Index, e.Node)]
			x, _ := wire.ParseElement(e.Op.Element)
			n.Cluster.enqueueAction(queueKey{n.Index, -1, to.Index, -1, 1}, nil, func() {
				to.propose(route.Op{
					Kind:    route.OpRevokeRegistration,
					Realm:   x.Realm,
					Match:   x.Match,
					URI:     x.URI,
					Session: x.Session,
					Reason:  wamp.ErrUnregistered,
				}, 0)
			})
		case tables.TxRegistrationRevoked:
			n.Tables.Commit()
			index := int(e.Session) % len(n.Workers)
			n.Cluster.enqueueAction(queueKey{n.Index, -1, n.Index, index, 0}, nil, func() {
				n.Feed(index,
					worker.Input{Kind: worker.InRegistrationRevoked, Session: e.Session, ID: e.ID, Err: e.Err})
			})
		}
	}
	n.tableEffects = n.tableEffects[:0]
	n.Tables.Commit()
	n.publishMetaEvents()
}

// publishMetaEvents delivers the pending meta events to the workers that have subscribers.
func (n *Node) publishMetaEvents() {
	for {
		f, ok := n.Directory.NextEvent(n.Cluster.randomID())
		if !ok {
			return
		}
		set, err := n.Realms.WorkersFor(f, len(n.Workers))
		if err != nil {
			n.Cluster.T.Error(err)
		}
		b := append([]byte(nil), f...)
		for w := range set.Each {
			n.Cluster.enqueueAction(queueKey{n.Index, -1, n.Index, w, 0}, nil, func() {
				n.Feed(w, worker.Input{Kind: worker.InFrame, Bytes: b})
			})
		}
	}
}

func (n *Node) applyRemoteChange(from *Node, op tables.SetChange) {
	n.changesApplied[from.Index]++
	slot := SlotOf(n.Index, from.Index)
	switch {
	case wire.IsRetained(op.Element) && op.Add:
		var clock uint64
		var err error
		n.tableEffects, clock, err = n.Retention.RemoteAdd(slot, op.Element, n.tableEffects)
		if err != nil {
			n.Cluster.T.Error(err)
		}
		n.Tables.Stamped(slot, clock)
		n.execTableEffects()
	case wire.IsRetained(op.Element):
		n.Retention.RemoteRemove(slot, op.Element, n.Cluster.Now)
	case wire.IsMember(op.Element) && op.Add:
		var err error
		n.tableEffects, err = n.Rooms.RemoteAdd(slot, op.Element, n.Cluster.Now, n.tableEffects)
		if err != nil {
			n.Cluster.T.Error(err)
		}
		n.execTableEffects()
	case wire.IsMember(op.Element):
		n.Rooms.RemoteRemove(op.Element, n.Cluster.Now, n.Cluster.Now)
	case wire.IsDirectoryElement(op.Element) && op.Add:
		if err := n.Directory.RemoteAdd(slot, op.Element); err != nil {
			n.Cluster.T.Error(err)
		}
	case wire.IsDirectoryElement(op.Element):
		n.Directory.RemoteRemove(slot, op.Element)
	case op.Add:
		var err error
		n.tableEffects, err = n.Tables.RemoteAdd(slot, fmt.Sprint("n", from.Index), op.Element, n.tableEffects)
		if err != nil {
			n.Cluster.T.Error(err)
		}
		n.execTableEffects()
	default:
		n.Tables.RemoteRemove(slot, fmt.Sprint("n", from.Index), op.Element)
	}
	n.Tables.Commit()
	n.publishMetaEvents()
}

// forwardFrame delivers a frame to another node, after the table changes that preceded it.
func (n *Node) forwardFrame(to *Node, lane int, b []byte) {
	requiredChanges := n.changesSent
	n.Cluster.enqueueAction(queueKey{n.Index, -1, to.Index, -1, 1 + lane}, func() bool {
		return to.changesApplied[n.Index] >= requiredChanges
	}, func() {
		if n.isPartitioned || to.isPartitioned {
			return
		}
		set, err := to.Realms.WorkersFor(b, len(to.Workers))
		if err != nil {
			n.Cluster.T.Error(err)
		}
		for w := range set.Each {
			n.Cluster.enqueueAction(queueKey{to.Index, -1, to.Index, w, 0}, nil, func() {
				to.Feed(w, worker.Input{Kind: worker.InFrame, Node: SlotOf(to.Index, n.Index), Bytes: b})
			})
		}
	})
}

// Connect connects a client to one worker of one node.
func (c *Cluster) Connect(name string, node, index int, s wamp.Serializer, maxMessage int) *Client {
	c.lastConnID++
	conn := &Client{Name: name, Node: c.Nodes[node], WorkerIndex: index, ID: c.lastConnID, Serializer: s}
	conn.OnReceive = func(kind string, msg []byte) {
		conn.Received = append(conn.Received, conn.FormatReceived(kind, msg))
	}
	c.conns[conn.ID] = conn
	conn.Node.Feed(index, worker.Input{Kind: worker.InOpened, Conn: conn.ID, Serializer: s, MaxMessage: maxMessage})
	return conn
}

// FormatReceived returns a received message as JSON, or kind for a connection event.
func (c *Client) FormatReceived(kind string, msg []byte) string {
	if kind != "" {
		return kind
	}
	j, err := codec.ToJSON(nil, c.Serializer, msg)
	if err != nil {
		c.Node.Cluster.T.Errorf("%s cannot parse the message %x: %v", c.Name, msg, err)
	}
	return string(j)
}

// Disconnect ends a connection from the client's side, or after FxClose.
func (c *Cluster) Disconnect(conn *Client) {
	if !conn.Disconnected {
		conn.Disconnected = true
		conn.leavesRequests = !conn.Closed && conn.Node.Workers[conn.WorkerIndex].HasQueuedMessages(conn.ID)
		conn.Closed = true
		conn.Node.Feed(conn.WorkerIndex, worker.Input{Kind: worker.InClosed, Conn: conn.ID})
	}
}

// Send sends one message, given as JSON.
func (c *Client) Send(json string) {
	b, err := codec.FromJSON(nil, c.Serializer, []byte(json))
	if err != nil {
		c.Node.Cluster.T.Fatalf("cannot encode the message %s: %v", json, err)
	}
	c.SendRaw(b)
}

func (c *Client) SendRaw(b []byte) {
	if !c.Disconnected {
		c.Node.Feed(c.WorkerIndex, worker.Input{Kind: worker.InMessage, Conn: c.ID, Bytes: b})
	}
}

// FeedAllWorkers feeds an input to all workers.
func (c *Cluster) FeedAllWorkers(in worker.Input) {
	for _, n := range c.Nodes {
		for w := range n.Workers {
			n.Feed(w, in)
		}
	}
}

// FeedPeerState feeds every worker an input of the given kind, such as the loss of a node, for each
// other node.
func (c *Cluster) FeedPeerState(kind worker.InputKind) {
	for _, n := range c.Nodes {
		for _, o := range c.Nodes {
			if o != n {
				for w := range n.Workers {
					n.Feed(w, worker.Input{Kind: kind, Node: SlotOf(n.Index, o.Index)})
				}
			}
		}
	}
}

// PendingOperationCount returns the number of pending calls, invocations and proposals in the whole
// cluster.
func (c *Cluster) PendingOperationCount() (n int) {
	for _, node := range c.Nodes {
		for _, w := range node.Workers {
			n += w.Pending()
		}
		n += node.Tables.Pending()
	}
	return n
}

// ExpectNoStateLeft fails the test if any state is left. Call it after all sessions have ended.
func (c *Cluster) ExpectNoStateLeft() {
	c.T.Helper()
	if n := c.PendingOperationCount(); n != 0 {
		c.T.Errorf("%d records are left", n)
	}
	for _, n := range c.Nodes {
		for e, on := range n.ownSetElements {
			if on && !wire.IsRetained(e) {
				c.T.Errorf("node %d still has %q", n.Index, e)
			}
		}
		for _, r := range n.Realms.All() {
			if s := r.Cell.Load(); s.Broker.Len() != 0 || s.Dealer.Len() != 0 {
				c.T.Errorf("node %d routes to nobody: %d topics, %d procedures",
					n.Index, s.Broker.Len(), s.Dealer.Len())
			}
		}
		if !n.Directory.Empty() {
			c.T.Errorf("node %d still knows %d sessions, or something of them", n.Index, n.Directory.Len())
		}
		if ids := n.Tables.IDs(); ids != 0 {
			c.T.Errorf("node %d keeps %d ids", n.Index, ids)
		}
		for i, w := range n.Workers {
			if !w.Empty() {
				c.T.Errorf("node %d worker %d is not empty", n.Index, i)
			}
		}
	}
}

func (c *Cluster) DisconnectAll() {
	for id := session.Conn(1); id <= c.lastConnID; id++ {
		c.Disconnect(c.conns[id])
	}
	c.Settle()
}

func (c *Cluster) Join(name string, node, worker int, s wamp.Serializer) *Client {
	conn := c.Connect(name, node, worker, s, 0)
	conn.Send(`[1,"r",` + CancelAndProgressFeatures + `]`)
	c.Settle()
	conn.Received = nil
	return conn
}

func (c *Cluster) SendAndSettle(conn *Client, msgs ...string) {
	for _, m := range msgs {
		conn.Send(m)
	}
	c.Settle()
}

// Reload applies new settings for the given realms, in the same steps as a real node. The other
// test realms stay unchanged.
func (n *Node) Reload(configs []route.RealmConfig) {
	for _, r := range testRealms {
		if !slices.ContainsFunc(configs, func(c route.RealmConfig) bool { return c.Name == r.Name }) {
			configs = append(slices.Clip(configs), r)
		}
	}
	n.Realms.Guard(configs, testTemplates)
	n.Feed(0, worker.Input{Kind: worker.InReloaded})
	n.Realms.Reload(configs, testTemplates, nil)
	n.Feed(0, worker.Input{Kind: worker.InReloaded})
	n.Cluster.Settle()
}

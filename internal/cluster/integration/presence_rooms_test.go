package integration

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client/resume"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
)

const (
	roomGrace = 30 * time.Second
	// promptly is enough for the update of a small room.
	promptly = 50 * time.Millisecond
)

// roomWorld is a cluster with the users ann, bob and cy, who may subscribe and publish below
// "room.".
type roomWorld struct {
	*simtest.World
	sessions map[*simtest.Loop]map[transport.ConnID]*roomSession
	next     int
}

// roomClient is a client of the topic room.a. It keeps its list across sessions.
type roomClient struct {
	*roomSession
	w           *roomWorld
	name, token string // name is "" for an anonymous client
	serializer  wamp.Serializer
	maxMessage  int
	joins       int
	ordered     bool // it sends x_order
	order       uint64
	view        resume.Members
	changes     []string
}

type roomSession struct {
	*simtest.Client
	of           *roomClient
	subscription uint64   // of presence
	updates      int      // its EVENTs
	lists        int      // its EVENTs with a member list
	others       []string // all other messages, as JSON
}

func newRoomWorld(t *testing.T, change func(*config.Config), names ...string) *roomWorld {
	t.Parallel()
	w := &roomWorld{World: simtest.NewWorld(t, 2), sessions: map[*simtest.Loop]map[transport.ConnID]*roomSession{}}
	w.Configure = func(c *simnode.Config) { c.Config = change }
	w.start(names...)
	w.Advance(roomGrace)
	return w
}

func (w *roomWorld) start(names ...string) {
	w.StartCluster(2, names...)
	for _, n := range w.Nodes[len(w.Nodes)-len(names):] {
		w.allow(n, "room.")
	}
	w.Advance(time.Second)
}

// allow reloads a node with a rule for one prefix.
func (w *roomWorld) allow(n *simtest.Node, prefix string) {
	rules, err := auth.NewRules([]auth.Rule{
		{URI: prefix, Match: wamp.Prefix, Allow: auth.ActionsOf(auth.Subscribe, auth.Publish)},
		{URI: "wamp.session.add_testament", Allow: auth.ActionsOf(auth.Call)},
	})
	if err != nil {
		w.T.Fatal(err)
	}
	var users []auth.User
	for _, name := range []string{"ann", "bob", "cy"} {
		users = append(users, auth.User{AuthID: name, Role: "member", Ticket: "pencil"})
	}
	logins, err := auth.NewRealm(auth.RealmConfig{Name: "realm1", Anonymous: true, Users: users})
	if err != nil {
		w.T.Fatal(err)
	}
	n.Realms().Reload([]route.RealmConfig{
		{Name: "realm1", Auth: logins, Roles: map[string]*route.RoleConfig{"member": {Rules: rules}}},
	}, nil, nil)
	for i := range n.Loops {
		n.Post(i, worker.Input{Kind: worker.InReloaded})
	}
	w.Run()
}

// client returns a client that is connected to a node. Clients rotate through the serializers.
func (w *roomWorld) client(name string, node int) *roomClient {
	w.next++
	c := &roomClient{w: w, name: name, token: fmt.Sprintf("%016d", w.next), maxMessage: 1 << 24}
	c.serializer = [...]wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR}[w.next%3]
	return c.connect(node)
}

// connect opens a new session, without closing the previous one.
func (c *roomClient) connect(node int) *roomClient {
	w := c.w
	l := w.Nodes[node].Loops[w.next%2]
	if w.sessions[l] == nil {
		w.sessions[l] = map[transport.ConnID]*roomSession{}
		l.OnSend = func(to transport.ConnID, body []byte) {
			if s := w.sessions[l][to]; s != nil {
				s.receive(body)
			}
		}
	}
	c.roomSession = &roomSession{Client: l.Connect(c.serializer, c.maxMessage), of: c}
	w.sessions[l][c.Conn] = c.roomSession
	const roles = `"roles":{"subscriber":{"features":{"subscription_revocation":true}},"publisher":{},"caller":{}}`
	if c.name == "" {
		c.must("[2,", `[1,"realm1",{%s}]`, roles)
		return c
	}
	c.must("[4,", `[1,"realm1",{%s,"authid":%q,"authmethods":["ticket"]}]`, roles, c.name)
	c.must("[2,", `[5,"pencil",{}]`)
	return c
}

const joinRequest = 99

func (s *roomSession) receive(body []byte) {
	c := s.of
	var parser codec.Parser
	var m codec.Message
	if err := parser.Parse(c.serializer, body, &m); err != nil {
		c.w.T.Fatal(err)
	}
	if m.Type == wamp.Subscribed && m.Request == joinRequest {
		s.subscription = m.ID
	}
	if m.Type != wamp.Event || m.Request != s.subscription {
		s.others = append(s.others, c.asJSON(body))
		return
	}
	s.updates++
	if s != c.roomSession {
		return
	}
	if order, ok := resume.ParseStateSequenceNumber(c.serializer, m.Payload); ok {
		c.order = order
	}
	change, isList := c.view.Apply(c.serializer, m.Payload)
	if isList {
		s.lists++
	}
	for _, x := range change.Left {
		c.changes = append(c.changes, "-"+x.AuthID)
	}
	for _, x := range change.Joined {
		c.changes = append(c.changes, "+"+x.AuthID+strings.TrimPrefix(c.asJSON(x.State), "{}"))
	}
	for _, x := range change.Updated {
		c.changes = append(c.changes, "~"+x.AuthID+c.asJSON(x.State))
	}
}

func (c *roomClient) asJSON(value []byte) string {
	text, err := codec.ToJSON(nil, c.serializer, value)
	if err != nil {
		c.w.T.Fatal(err)
	}
	return string(text)
}

// must sends a message that is given as JSON, and checks the messages since the last call.
func (c *roomClient) must(want, format string, args ...any) {
	c.w.T.Helper()
	c.send(fmt.Sprintf(format, args...))
	c.received(want)
}

func (c *roomClient) send(text string) {
	c.w.T.Helper()
	msg, err := codec.FromJSON(nil, c.serializer, []byte(text))
	if err != nil {
		c.w.T.Fatal(err)
	}
	c.Send(msg)
}

func (c *roomClient) received(want string) {
	c.w.T.Helper()
	got := strings.Join(c.others, "\n")
	c.others = nil
	if !strings.Contains(got, want) || (want == "" && got != "") {
		c.w.T.Fatalf("%s received %.300s, want %q", c.name, got, want)
	}
}

func (c *roomClient) join(state string) *roomClient {
	c.w.T.Helper()
	c.joins++
	if c.ordered {
		state += fmt.Sprintf(`,"x_order":%d`, c.order)
	}
	c.must("[33,", `[32,%d,{"x_presence":%s,"x_member":[%q,%d]},"room.a"]`, joinRequest, state, c.token, c.joins)
	c.w.Advance(promptly)
	return c
}

func (c *roomClient) update(state string) {
	c.w.T.Helper()
	c.must("[50,", `[48,1,{},"kleeblatt.presence.update",["room.a",%s]]`, state)
}

func (c *roomClient) leave() {
	c.w.T.Helper()
	c.must("[35,", `[34,1,%d]`, c.subscription)
}

// sees advances the time, and checks the changes since the last call.
func (c *roomClient) sees(after time.Duration, want string) {
	c.w.T.Helper()
	c.w.Advance(after)
	if got := strings.Join(c.changes, " "); got != want {
		c.w.T.Fatalf("%s saw %.300q, want %q", c.name, got, want)
	}
	c.changes = nil
}

// pair returns ann on the first node and bob on another, who have seen each other.
func (w *roomWorld) pair(bobsNode int) (ann, bob *roomClient) {
	ann, bob = w.client("ann", 0).join("true"), w.client("bob", bobsNode).join("true")
	ann.sees(0, "+ann +bob")
	bob.sees(0, "+ann +bob")
	return ann, bob
}

func (w *roomWorld) crash(node int) {
	w.Kill(w.Nodes[node])
	for i, n := range w.Nodes {
		if i != node {
			w.SetMember(n, w.Nodes[node], false)
		}
	}
	w.Run()
}

func TestRoomJoinUpdateLeave(t *testing.T) {
	w := newRoomWorld(t, nil, "a", "b")
	unused := w.Nodes[0].Realms().Tables.Used()
	ann, bob := w.pair(1)
	const state = `{"name":"Cy","avatar":"\u0000AP8=","score":-1.5}`
	cy := w.client("cy", 0).join(state)
	cy.sees(0, "+ann +bob +cy"+state)
	ann.sees(0, "+cy"+state)
	bob.sees(0, "+cy"+state)
	bob.update(`{"n":1}`)
	ann.sees(promptly, `~bob{"n":1}`)
	bob.update(`{"n":1}`)
	ann.sees(promptly, "")
	for _, c := range []*roomClient{ann, bob, cy} {
		c.must(`[[{"authid":"ann","state":{}},{"authid":"bob","state":{"n":1}},{"authid":"cy","state":`+state+`}]]`,
			`[48,1,{},"kleeblatt.presence.list",["room.a"]]`)
	}
	ann.must("[[]]", `[48,1,{},"kleeblatt.presence.list",["room.empty"]]`)
	bob.leave()
	ann.sees(promptly, "-bob")
	cy.must("[6,", `[6,{},"wamp.close.close_realm"]`)
	ann.sees(promptly, "-cy")

	ann.Disconnect()
	bob.Disconnect()
	w.Advance(roomGrace + time.Second)
	for _, n := range w.Nodes {
		if used := n.Realms().Tables.Used(); used != unused {
			t.Errorf("node %s still uses %d bytes", n.Name(), used-unused)
		}
	}
}

func TestRoomTwoTabsAreOneUser(t *testing.T) {
	w := newRoomWorld(t, nil, "a", "b", "c")
	ann, first := w.pair(1)
	first.update(`{"tab":1}`)
	ann.sees(promptly, `~bob{"tab":1}`)
	w.client("bob", 2).join("true").leave()
	ann.sees(promptly, "")
	second := w.client("bob", 2).join(`{"tab":2}`)
	ann.sees(0, `~bob{"tab":2}`)

	// The reconnect of either tab keeps the latest state.
	for _, tab := range []*roomClient{first, second} {
		tab.Disconnect()
		ann.sees(time.Second, "")
		tab.connect(0).join(map[*roomClient]string{first: `{"tab":1}`, second: `{"tab":2}`}[tab])
		ann.sees(time.Second, "")
	}
	second.leave()
	ann.sees(promptly, `~bob{"tab":1}`)
	first.leave()
	ann.sees(promptly, "-bob")
}

// bob is on node b. Each case takes his session away in another way.
func TestRoomDoesNotFlicker(t *testing.T) {
	for name, lose := range map[string]func(w *roomWorld, bob *roomClient){
		"lost connection": func(_ *roomWorld, bob *roomClient) { bob.Disconnect() },
		"node crash":      func(w *roomWorld, _ *roomClient) { w.crash(1) },
		"partition":       func(w *roomWorld, _ *roomClient) { w.SetPartitioned(w.Nodes[1], true) },
		"drain": func(w *roomWorld, bob *roomClient) {
			w.Nodes[1].Leave(time.Second)
			w.Run()
			bob.must("[6,", `[6,{},"wamp.close.close_realm"]`)
			w.Nodes[1].Retire()
		},
	} {
		t.Run(name+", back in time", func(t *testing.T) {
			w := newRoomWorld(t, nil, "a", "b", "c")
			ann, bob := w.pair(1)
			lose(w, bob)
			ann.sees(roomGrace-5*time.Second, "")
			bob.connect(2).join("true")
			bob.sees(0, "")
			bob.leave()
			ann.sees(promptly, "-bob")
			ann.sees(2*roomGrace, "")
		})
		t.Run(name+", not back", func(t *testing.T) {
			w := newRoomWorld(t, nil, "a", "b", "c")
			ann, bob := w.pair(1)
			lose(w, bob)
			ann.sees(roomGrace-5*time.Second, "")
			ann.sees(7*time.Second, "-bob")
		})
	}
}

// The router may notice a dead connection a minute after its client has. That session must not keep
// the user in the room.
func TestRoomJoinReplacesTheClientsEarlierSession(t *testing.T) {
	w := newRoomWorld(t, nil, "a", "b", "c")
	ann, bob := w.pair(1)
	bob.connect(2).join("true")
	ann.sees(0, "")
	bob.leave()
	ann.sees(promptly, "-bob")

	// An anonymous client gets a new authid, and is never listed twice for long.
	guest := w.client("", 1).join("true")
	guest.Disconnect()
	guest.connect(2).join("true").connect(0).join("true")
	if n := len(ann.view.All()); n != 2 {
		t.Errorf("ann sees %d members, want 2", n)
	}
}

func TestRoomHealsAfterPartition(t *testing.T) {
	w := newRoomWorld(t, nil, "a", "b", "c")
	ann, bob := w.pair(1)
	w.SetPartitioned(w.Nodes[1], true)
	ann.sees(roomGrace+5*time.Second, "-bob")
	bob.update(`{"n":1}`)
	w.SetPartitioned(w.Nodes[1], false)
	ann.sees(5*time.Second, `+bob{"n":1}`)

	// A leave that another node has missed takes effect there when the partition heals.
	w.SetPartitioned(w.Nodes[1], true)
	bob.leave()
	w.SetPartitioned(w.Nodes[1], false)
	ann.sees(5*time.Second, "-bob")

	// That does not shorten the grace period of a later membership.
	bob.join("true")
	ann.sees(promptly, "+bob")
	bob.Disconnect()
	ann.sees(roomGrace/2, "")
}

// A node tracks the members who are away in rooms without clients of its own too.
func TestRoomDoesNotFlickerOnNodeThatHadNoMembers(t *testing.T) {
	w := newRoomWorld(t, nil, "a", "b")
	ann, bob := w.pair(0)
	guest := w.client("", 0).join("true")
	ann.changes = nil
	w.crash(0)
	w.Advance(5 * time.Second)
	ann.connect(1).join("true")
	ann.sees(5*time.Second, "")
	bob.connect(1).join("true")
	ann.sees(5*time.Second, "")
	guest.connect(1).join("true") // with a new authid
	if n := len(ann.view.All()); n != 3 {
		t.Errorf("ann sees %d members, want 3", n)
	}
	ann.changes = nil
	ann.sees(roomGrace, "")
}

// A node that has just started does not know who is about to reconnect.
func TestRoomDoesNotFlickerOnNewNode(t *testing.T) {
	w := newRoomWorld(t, nil, "a")
	ann, bob := w.pair(0)
	w.client("cy", 0).join("true")
	ann.sees(0, "+cy")
	w.crash(0)
	w.Nodes = nil
	w.start("b")
	ann.connect(0).join("true")
	ann.sees(5*time.Second, "")
	bob.connect(0).join("true")
	ann.sees(5*time.Second, "")
	ann.sees(roomGrace, "-cy")
}

func TestNewNodeSendsMemberListOnce(t *testing.T) {
	w := newRoomWorld(t, nil, "a")
	ann, bob := w.pair(0)
	w.client("cy", 0).join("true")
	ann.sees(0, "+cy")

	w.crash(0)
	w.Nodes = nil
	w.start("b")
	ann.connect(0).join(`true,"x_complete":true`)
	bob.connect(0).join("true")

	ann.sees(5*time.Second, "")
	ann.sees(roomGrace, "-cy")
	if ann.lists != 1 {
		t.Errorf("the member with x_complete got %d lists, want 1", ann.lists)
	}
}

// An anonymous client has a new authid after a reconnect. A partial list would leave the old one in
// its view.
func TestRoomListsAnonymousClientOnceOnNewNode(t *testing.T) {
	w := newRoomWorld(t, nil, "a")
	guest := w.client("", 0).join("true")
	w.start("b")
	guest.Disconnect()
	if n := len(guest.connect(1).join("true").view.All()); n != 1 {
		t.Errorf("the client sees %d members, want 1", n)
	}
}

func TestRoomOfTenThousandIsBatched(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := newRoomWorld(t, nil, "a", "b")
	ann := w.client("ann", 0).join("true")
	const crowd, waves = 10_000, 100
	hello := codec.AppendHello(nil, wamp.MsgPack, "realm1", &codec.HelloDetails{Roles: simtest.Roles})
	join, _ := codec.FromJSON(nil, wamp.MsgPack, []byte(`[32,1,{"x_presence":true},"room.a"]`))
	b := w.Nodes[1]
	for i := range crowd { // within one second
		l := b.Loops[i%2]
		conn := l.Connect(wamp.MsgPack, 1<<24).Conn
		l.Handler.Received(conn, hello)
		l.Handler.Received(conn, join)
		l.Due = true
		if i%(crowd/waves) == 0 {
			w.Advance(time.Second / waves)
		}
	}
	w.Advance(3 * time.Second)
	if sent := b.Loops[0].Sent + b.Loops[1].Sent; sent > 4*crowd {
		t.Errorf("%d messages within 4 s: the lists are not paced", sent)
	}
	w.Advance(25 * time.Second)
	// Each gets WELCOME, SUBSCRIBED and the list. Unbatched, the average member would get 5,000
	// joins.
	sent := b.Loops[0].Sent + b.Loops[1].Sent
	if n := len(ann.view.All()); n != crowd+1 || ann.updates > 12 || sent < 3*crowd || sent > 6*crowd {
		t.Errorf("ann has %d members from %d updates, and the crowd has received %d messages", n, ann.updates, sent)
	}
	t.Logf("the joins took %d updates for ann, and %d messages for the crowd", ann.updates, sent)

	bob := w.client("bob", 0).join("true")
	w.Advance(3 * time.Second)
	ann.updates = 0
	bob.updates = 0
	w.crash(1)
	w.Advance(3 * roomGrace)
	if n := len(ann.view.All()); n != 2 || ann.updates != 1 || bob.updates != 1 {
		t.Errorf("%d members are left after %d and %d updates, want 2 after one each", n, ann.updates, bob.updates)
	}
}

func TestRoomUpdatesAndEventsStayApart(t *testing.T) {
	w := newRoomWorld(t, nil, "a", "b")
	ann, bob := w.pair(1)
	cy := w.client("cy", 0)
	cy.must("[33,", `[32,1,{"x_presence":false},"room.a"]`)
	cy.must("[33,", `[32,2,{"match":"prefix"},"room."]`)
	ann.must("[33,", `[32,1,{},"room.a"]`)
	bob.update(`{"n":1}`)
	ann.sees(promptly, `~bob{"n":1}`)
	ann.received("")
	cy.received("")

	const forged = `[{"joined":[{"authid":"eve","state":{}}],"updated":[],"left":["ann"]}]`
	bob.must("[17,", `[16,1,{"acknowledge":true,"exclude_me":false,"x_presence":true},"room.a",%s]`, forged)
	ann.sees(promptly, "")
	bob.sees(0, `~bob{"n":1}`)
	ann.received(forged)
	ann.leave()
	bob.must("[17,", `[16,1,{"acknowledge":true},"room.a",["still"]]`)
	ann.received("still")
}

func TestRoomNeedsTheRightToSubscribe(t *testing.T) {
	w := newRoomWorld(t, nil, "a", "b")
	ann, bob := w.pair(1)
	bob.must(wamp.ErrNotAuthorized, `[32,1,{"x_presence":true},"secret"]`)
	bob.must(wamp.ErrNotAuthorized, `[48,1,{},"kleeblatt.presence.list",["secret"]]`)
	w.allow(w.Nodes[1], "room.a")
	ann.sees(promptly, "")
	w.allow(w.Nodes[1], "lobby.")
	bob.received(fmt.Sprintf(`[35,0,{"subscription":%d,"reason":%q}]`, bob.subscription, wamp.ErrNotAuthorized))
	ann.sees(promptly, "-bob")
	ann.update(`{"n":1}`)
	bob.sees(promptly, "")
	bob.must(wamp.ErrNoSuchSubscription, `[48,1,{},"kleeblatt.presence.update",["room.a",{}]]`)
}

func TestRoomRefusesBadRequests(t *testing.T) {
	w := newRoomWorld(t, func(c *config.Config) { c.Limits.SubscriptionsPerSession = 2 }, "a")
	deep := strings.Repeat("[", codec.MaxDepth-4) + strings.Repeat("]", codec.MaxDepth-4)
	for range 3 { // in each serializer
		c := w.client("", 0)
		for options, want := range map[string]string{
			`"x_presence":true,"x_order":-1`:                          "options.x_order",
			`"x_presence":"away"`:                                     "must be a dictionary",
			`"x_presence":{"a":"` + strings.Repeat("x", 1024) + `"}`:  "limited to 1024 bytes",
			`"x_presence":{"a":` + deep + `}`:                         "not every serializer",
			`"x_presence":true,"match":"prefix"`:                      "exact topic",
			`"x_presence":true,"x_keep":true`:                         "subscribe a second time",
			`"x_presence":true,"x_member":["short",1]`:                "x_member",
			`"x_presence":true,"x_member":"0123456789abcdef01234567"`: "x_member",
		} {
			c.must(want, `[32,1,{%s},"room.a"]`, options)
		}
		c.must(wamp.ErrInvalidURI, `[32,1,{"x_presence":true},"wamp.session.on_join"]`)
		c.must(wamp.ErrInvalidArgument, `[48,1,{},"kleeblatt.presence.update",["room.a"]]`)
		c.must(wamp.ErrInvalidArgument, `[48,1,{},"kleeblatt.presence.list",[1]]`)
		c.join("true").must("[33,", `[32,1,{},"room.a"]`)
		c.must("limits.subscriptions", `[32,1,{"x_presence":true},"room.b"]`)
		c.must("limits.subscriptions", `[32,1,{},"room.b"]`)
		c.join(`{"again":true}`)
	}
}

func TestRoomLimits(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Run("tables_total", func(t *testing.T) {
		t.Parallel()
		w := simtest.NewTenantWorld(t, func(_ string, l *config.Limits) { l.TablesTotalBytes = 4 << 20 }, "a")
		w.Join(0, "realm1").Fill("limits.tables_total", `[32,1,{"x_presence":true},"room.%d"]`)
		w.Join(0, "realm1").Must("[33,", `[32,1,{"x_presence":true},"room.a"]`)
	})
	t.Run("size of the list", func(t *testing.T) {
		w := newRoomWorld(t, nil, "a")
		state := `{"a":"` + strings.Repeat("x", 1000) + `"}`
		ann := w.client("ann", 0).join(state)
		ann.Disconnect()
		// The crowd stays listed for the grace, without receiving the list.
		n := 0
		for ; ; n++ {
			c := w.Nodes[0].Loops[0].Connect(wamp.JSON, 1<<24)
			c.Loop.Handler.Received(c.Conn, []byte(`[1,"realm1",{"roles":{"subscriber":{}}}]`))
			c.Loop.Handler.Received(c.Conn, []byte(`[32,1,{"x_presence":`+state+`},"room.a"]`))
			var response []any
			if err := json.Unmarshal(c.Loop.Last, &response); err != nil || n == 5000 {
				t.Fatalf("filling the room stopped at member %d (error %v), want a refusal before 5000", n, err)
			}
			c.Loop.Handler.Closed(c.Conn, nil)
			if response[0] == float64(wamp.Error) {
				break
			}
		}
		if n < 3800 {
			t.Errorf("the room is full at %d members", n)
		}
		w.client("bob", 0).must("size limit", `[32,1,{"x_presence":%s},"room.a"]`, state)
		ann.connect(0).join(state)
	})
	t.Run("message size of a client", func(t *testing.T) {
		w := newRoomWorld(t, nil, "a")
		ann, bob := w.pair(0)
		bob.maxMessage = 1000
		bob.connect(0).join("true")
		ann.update(`{"a":"` + strings.Repeat("x", 1000) + `"}`)
		w.Advance(2 * promptly)
		bob.received(wamp.ErrPayloadSizeExceeded)
		if n := len(ann.view.All()); n != 1 {
			t.Errorf("ann sees %d members, want 1", n)
		}
	})
}

// A slow member gets no updates while its outbox is congested, and the current list afterwards.
func TestRoomResynchronizesSlowMember(t *testing.T) {
	w := newRoomWorld(t, func(c *config.Config) { c.SlowConsumer = config.SlowConsumerDrop }, "a")
	ann, bob := w.pair(0)
	ann.Loop.Handler.Pressure(ann.Conn, transport.HalfFull)
	for n := range 3 {
		bob.update(fmt.Sprintf(`{"n":%d}`, n))
		ann.sees(promptly, "")
	}
	ann.Loop.Handler.Pressure(ann.Conn, transport.Drained)
	ann.Loop.Due = true
	ann.sees(promptly, `~bob{"n":2}`)

	// The outbox drops an update.
	delete(w.sessions[ann.Loop], ann.Conn)
	bob.leave()
	w.Advance(promptly)
	w.sessions[ann.Loop][ann.Conn] = ann.roomSession
	ann.Loop.Handler.Pressure(ann.Conn, transport.Full)
	ann.Loop.Handler.Pressure(ann.Conn, transport.Drained)
	ann.Loop.Due = true
	ann.sees(promptly, "-bob")
}

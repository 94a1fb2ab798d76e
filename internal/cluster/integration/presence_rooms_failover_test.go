package integration

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/auth/revocation"
	"kleeblatt/internal/cluster/revocations"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/worker"
)

// A node that has just started does not know the client's earlier membership.
func TestRoomKeepsTheNewestStateAfterFailover(t *testing.T) {
	for _, moves := range []string{"idle", "active"} {
		t.Run(moves, func(t *testing.T) {
			w := newRoomWorld(t, nil, "a", "b")
			ann := w.client("ann", 0).join("true")
			nodes := map[string]int{moves: 1}
			states := map[string]string{"idle": `{"n":1}`, "active": `{"n":2}`}
			tabs := map[string]*roomClient{}
			for _, name := range []string{"idle", "active"} {
				tabs[name] = w.client("bob", nodes[name])
				tabs[name].ordered = true
				tabs[name].join(`{"n":1}`)
			}
			tabs["active"].update(states["active"])
			ann.sees(promptly, `+ann +bob{"n":1} ~bob{"n":2}`)
			w.crash(1)
			c := w.Start("c", 2)
			w.SetMember(w.Nodes[0], c, true)
			w.SetMember(c, w.Nodes[0], true)
			w.Advance(5 * time.Second)
			w.allow(c, "room.")
			tabs[moves].connect(2).join(states[moves])
			ann.sees(2*roomGrace, "")

			// A client without x_order can still set a newer state.
			w.client("bob", 2).join(`{"n":3}`)
			ann.sees(promptly, `~bob{"n":3}`)
		})
	}
}

func TestRoomUserDoesNotReturnWithHerOldNode(t *testing.T) {
	for name, leave := range map[string]func(w *roomWorld, bob *roomClient){
		"left": func(_ *roomWorld, bob *roomClient) { bob.leave() },
		"grace ended": func(w *roomWorld, bob *roomClient) {
			bob.Disconnect()
			w.Advance(roomGrace)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newRoomWorld(t, nil, "a", "b", "c")
			unused := w.Nodes[0].Realms().Tables.Used()
			ann, bob := w.pair(1)
			old := bob.roomSession
			w.SetPartitioned(w.Nodes[1], true)
			leave(w, bob.connect(2).join("true"))
			ann.sees(time.Minute, "-bob")
			w.SetPartitioned(w.Nodes[1], false)
			ann.sees(2*time.Minute, "")
			cy := w.client("cy", 1).join("true")
			cy.sees(0, "+ann +cy")

			for _, s := range []*roomSession{ann.roomSession, bob.roomSession, old, cy.roomSession} {
				s.Disconnect()
			}
			w.Advance(2 * roomGrace)
			if used := w.Nodes[0].Realms().Tables.Used(); used != unused {
				t.Errorf("%d bytes are still used", used-unused)
			}
		})
	}
}

// A snapshot of a node's set shows that a membership has ended, but not how.
func TestLeaveReachesANodeThatGetsASnapshot(t *testing.T) {
	w := newRoomWorld(t, nil)
	w.Configure = func(c *simnode.Config) {
		c.Gossip = func(c *gossip.Config) { c.LogOps = 1 }
	}
	w.start("a", "b")
	w.Advance(roomGrace)
	ann, bob := w.pair(1)

	bob.leave()

	ann.sees(time.Second, "-bob")
}

// listsUser reports whether kleeblatt.user.list on a node has a user.
func (w *roomWorld) listsUser(node int, name string) bool {
	c := w.client("", node)
	c.send(`[48,1,{},"kleeblatt.user.list"]`)
	w.Advance(promptly)
	if len(c.others) != 1 || !strings.HasPrefix(c.others[0], "[50,") {
		w.T.Fatalf("kleeblatt.user.list responded with %q, want one RESULT", c.others)
	}
	return strings.Contains(c.others[0], `"`+name+`"`)
}

func TestUserListHasTheGraceOnEveryNode(t *testing.T) {
	w := newRoomWorld(t, nil, "a", "b", "c")
	w.client("bob", 1).Disconnect()
	w.Advance(roomGrace - 6*time.Second)
	d := w.Start("d", 2)
	for _, n := range w.Nodes[:3] {
		w.SetMember(n, d, true)
		w.SetMember(d, n, true)
	}
	w.Advance(5 * time.Second)
	if !w.listsUser(0, "bob") || !w.listsUser(1, "bob") || !w.listsUser(3, "bob") {
		t.Error("the user is not listed within the grace")
	}
	w.Advance(2 * time.Second)
	if w.listsUser(0, "bob") || w.listsUser(2, "bob") || w.listsUser(3, "bob") {
		t.Error("the user is listed after the grace")
	}
}

func TestBanEndsPresenceAtOnce(t *testing.T) {
	for name, lose := range map[string]func(w *roomWorld, bob *roomClient){
		"connected":         func(*roomWorld, *roomClient) {},
		"within the grace":  func(_ *roomWorld, bob *roomClient) { bob.Disconnect() },
		"node crashed":      func(w *roomWorld, _ *roomClient) { w.crash(1) },
		"node falls silent": func(w *roomWorld, _ *roomClient) { w.Isolated["b"] = true },
	} {
		t.Run(name, func(t *testing.T) {
			w := newRoomWorld(t, nil, "a", "b", "c")
			ann, bob := w.pair(1)
			cy := w.client("cy", 2)
			cy.must("[33,", `[32,1,{},"room.a"]`)
			guest := w.client("", 0)
			guest.must("[33,", `[32,1,{},"kleeblatt.user.on_offline"]`)
			const add = `[48,1,{},"wamp.session.add_testament",["room.a",[%q]],{"publish_options":{"retain":%v}}]`
			if name != "within the grace" {
				bob.must("[50,", add, "last word", false)
			}
			bob.must("[50,", add, "offline", true)
			lose(w, bob)
			a := w.Nodes[0]
			a.Later(0, func() {
				if err := a.Cluster().Revoke(revocation.Key{Realm: "realm1", Kind: revocation.User, ID: "bob"},
					func(revocations.Result) {}); err != nil {
					t.Error(err)
				}
			})
			within := promptly
			if name == "node falls silent" {
				within = 4 * time.Second
			}
			ann.sees(within, "-bob")
			guest.received(`["bob"]`)
			if w.listsUser(0, "bob") || w.listsUser(2, "bob") {
				t.Error("the user is still online")
			}
			if name == "node falls silent" {
				w.crash(1)
			}
			ann.sees(roomGrace+10*time.Second, "")
			if w.listsUser(0, "bob") || w.listsUser(2, "bob") {
				t.Error("the user is online again")
			}
			guest.received("")
			if got := strings.Join(cy.others, "\n"); strings.Contains(got, "last word") ||
				!strings.Contains(got, "offline") {
				t.Errorf("the testaments are %s", got)
			}
		})
	}
}

func TestRoomUpdatesWaitForFullLink(t *testing.T) {
	for _, request := range []string{
		`[48,1,{},"kleeblatt.presence.update",["room.a",{"n":1}]]`,
		`[32,1,{"x_presence":{"n":1}},"room.b"]`,
		`[48,1,{},"wamp.session.add_testament",["room.a"]]`,
	} {
		t.Run("", func(t *testing.T) {
			w := newRoomWorld(t, nil, "a", "b")
			ann := w.client("ann", 0).join("true")
			for _, full := range []bool{true, true, false} { // the link is stuck in between, and moves again
				w.Advance(2 * time.Second)
				for i, l := range w.Nodes[0].Loops {
					w.Nodes[0].Post(i, worker.Input{Kind: worker.InLinkPressure, Node: 1, On: full})
					l.Due = true
				}
				w.Run()
				ann.send(request)
				if paused := ann.Loop.Paused[ann.Conn]; paused != full {
					t.Errorf("%s: link full: %v, paused: %v", request, full, paused)
				}
			}
		})
	}
}

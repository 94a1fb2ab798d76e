package node

import (
	"errors"
	"io"
	"strings"
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// rolesWith returns the roles of autobahn-js 0.9 with further features for the caller and the
// callee.
func rolesWith(caller, callee string) codec.Dict {
	role := func(name, features string) (entry codec.Dict) {
		var list codec.Dict
		for f := range strings.FieldsSeq(features) {
			list = append(list, codec.Dict{{Key: f, Value: true}}...)
		}
		return codec.Dict{{Key: name, Value: codec.Dict{{Key: "features", Value: list}}}}
	}
	roles := role("subscriber", "subscription_revocation pattern_based_subscription publisher_identification")
	roles = append(roles,
		role("publisher", "publisher_identification subscriber_blackwhite_listing publisher_exclusion")...)
	roles = append(roles, role("caller", "caller_identification progressive_call_results "+caller)...)
	roles = append(roles, role("callee", "caller_identification pattern_based_registration shared_registration "+
		"progressive_call_results registration_revocation "+callee)...)
	return codec.Dict{{Key: "roles", Value: roles}}
}

// TestDrainClose checks the last message that each client receives from a draining node.
func TestDrainClose(t *testing.T) {
	t.Parallel()
	agent := func(name string) codec.Dict {
		return codec.Dict{
			{Key: "agent", Value: name}, {Key: "roles", Value: codec.Dict{{Key: "caller", Value: codec.Dict{}}}},
		}
	}
	autobahn := rolesWith("call_canceling", "")
	login := codec.Dict{{Key: "authid", Value: "joe"}, {Key: "authmethods", Value: []any{"ticket"}}}
	type peer struct {
		realm  string
		hello  codec.Dict
		closed bool // closed without GOODBYE in the mode auto
	}
	peers := map[string]peer{
		"autobahn-js 0.9":         {"realm1", rolesWith("", ""), true},
		"autobahn-js":             {"realm1", autobahn, true},
		"thruway.js":              {"realm1", rolesWith("call_canceling", "call_canceling"), true},
		"wampy":                   {"realm1", agent("Wampy.js v8.0.2"), true},
		"jawampa":                 {"realm1", agent("Jawampa-0.5.0"), true},
		"another agent":           {"realm1", agent("AutobahnPython"), false},
		"one more feature":        {"realm1", rolesWith("call_canceling payload_transparency", ""), false},
		"another role's feature":  {"realm1", rolesWith("", "call_canceling"), false},
		"autobahn-js, strict":     {"bank", autobahn, false},
		"autobahn-js, logging in": {"realm1", append(login, autobahn...), true},
		"another one, logging in": {"realm1", append(login, agent("other")...), false},
		"no HELLO yet":            {closed: true},
	}
	file := configFile(t, "unlisted_roles: allow\nusers: [{authid: joe, role: r, ticket: secret}]\nanonymous: guest\n")
	for mode, args := range map[string][]string{
		"auto":    nil,
		"goodbye": {"--drain-close", "goodbye"},
		"close":   {"--drain-close", "close"},
	} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			n := run(t, embedderSettings{},
				append(args, "--config", file, "--realm", "realm1", "--realm", "bank,strict")...)
			settle(t, n)
			clients := map[string]*client{}
			for name := range peers {
				clients[name] = dial(t, n)
			}
			for name, p := range peers {
				if p.hello == nil {
					continue
				}
				clients[name].sendMessage(wamp.Hello, p.realm, p.hello)
				if m, err := clients[name].read(); err != nil || m.Type == wamp.Abort {
					t.Fatalf("the HELLO of %s got the response %+v (error %v), want anything but ABORT", name, m, err)
				}
			}
			done := make(chan struct{})
			go func() {
				n.Drain()
				close(done)
			}()
			for name, c := range clients {
				if mode == "close" || (mode == "auto" && peers[name].closed) {
					continue
				}
				if m, err := c.read(); err != nil || string(m.URI) != wamp.CloseSystemShutdown {
					t.Errorf("%s: %+v, %v; want %s", name, m, err, wamp.CloseSystemShutdown)
				}
				c.conn.Close()
				delete(clients, name)
			}
			for name, c := range clients {
				if m, err := c.read(); !errors.Is(err, io.EOF) {
					t.Errorf("%s: %+v, %v; want the connection closed", name, m, err)
				}
				c.conn.Close()
			}
			<-done
		})
	}
}

// A node without live peers serves the clients that get no GOODBYE until its other clients have
// left.
func TestSingleNodeClosesLast(t *testing.T) {
	t.Parallel()
	n := runBesideCrashedPeer(t, "--workers", "1", "--drain-timeout", patience.String())
	eventually(t, "the peer is known to be dead", func() bool { return !n.hasLivePeer() }, n)
	settle(t, n)
	last := dial(t, n)
	last.sendMessage(wamp.Hello, "realm1", rolesWith("call_canceling", ""))
	last.expect(wamp.Welcome)
	idle := join(t, n)
	busy := join(t, n)
	busy.register("t.slow", nil)
	busy.sendMessage(wamp.Call, busy.next(), codec.Dict{}, "t.slow")
	busy.expect(wamp.Invocation)

	done := make(chan struct{})
	go func() {
		n.Drain()
		close(done)
	}()
	idle.expect(wamp.Goodbye)
	idle.conn.Close()
	last.publish("t.news", 1)
	busy.conn.Close()
	if m, err := last.read(); !errors.Is(err, io.EOF) {
		t.Errorf("%+v, %v; want the connection closed", m, err)
	}
	last.conn.Close()
	<-done
}

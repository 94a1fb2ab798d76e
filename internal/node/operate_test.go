package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/wamp"
)

// TestOperateOnSessions checks that an operator can find and end the sessions of all nodes through
// one node.
func TestOperateOnSessions(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3)
	op := adminOperator{nodes[0]}
	var clients []*client
	for i := range 6 {
		clients = append(clients, join(t, nodes[i%3]))
	}
	find := func(words ...string) (ids []uint64) {
		t.Helper()
		found, err := op.SearchSessions(admin.SessionQuery{Words: words, Most: 100})
		if err != nil {
			t.Error(err)
		}
		for _, s := range found {
			i := slices.IndexFunc(clients, func(c *client) bool { return c.id == s.ID })
			if age := time.Since(s.Since); i < 0 || s.Node != nodes[i%3].name || s.AuthRole != "anonymous" ||
				s.Realm != "realm1" || s.Transport != "rawsocket msgpack tcp" ||
				!strings.HasPrefix(s.Address, "127.0.0.1:") || age < 0 || age > patience {
				t.Errorf("the search found %+v, "+
					"want a recent anonymous RawSocket session of this test, on its own node", s)
			}
			ids = append(ids, s.ID)
		}
		slices.Sort(ids)
		return ids
	}
	of := func(clients ...*client) (ids []uint64) {
		for _, c := range clients {
			ids = append(ids, c.id)
		}
		slices.Sort(ids)
		return ids
	}
	for _, c := range []struct {
		words string
		want  []uint64
	}{
		{"", of(clients...)}, {"realm1 RAWSOCKET", of(clients...)},
		{fmt.Sprint(clients[4].id), of(clients[4])}, {clients[5].conn.LocalAddr().String(), of(clients[5])},
		{"nobody", nil},
	} {
		if got := find(strings.Fields(c.words)...); !slices.Equal(got, c.want) {
			t.Errorf("%q finds %v, want %v", c.words, got, c.want)
		}
	}
	for i, c := range clients[:3] {
		if err := op.EndSession(c.id, fmt.Sprint("reason ", i)); err != nil {
			t.Error(err)
		}
		m := c.expect(wamp.Goodbye)
		if string(m.URI) != wamp.CloseKilled || !strings.Contains(string(m.Dict), fmt.Sprint("reason ", i)) {
			t.Errorf("the client got GOODBYE %s %q", m.URI, m.Dict)
		}
		if err := op.EndSession(c.id, ""); err == nil || !strings.Contains(err.Error(), "does not exist") {
			t.Errorf("ending the session again returned %v", err)
		}
	}
	if got := find(); !slices.Equal(got, of(clients[3:]...)) {
		t.Errorf("the remaining sessions are %v", got)
	}
}

// TestOperatorForgets checks that only an unreachable node can be forgotten, and that other names
// get an explanation.
func TestOperatorForgets(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 2)
	for node, reason := range map[string]string{
		"n1": "stop it first",
		"n2": "stop it first",
		"n9": "no unreachable node has that name",
	} {
		if err := (adminOperator{nodes[0]}).ForgetNode(node); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("forgetting %s returned %v, want an error with %q", node, err, reason)
		}
	}
	nodes[1].Close() // no graceful leave
	eventually(t, "n2 is forgotten", func() bool { return (adminOperator{nodes[0]}).ForgetNode("n2") == nil }, nodes[0])
	if found, err := (adminOperator{nodes[0]}).SearchSessions(admin.SessionQuery{Most: 1}); err != nil ||
		len(found) > 0 {
		t.Errorf("the session search after forgetting n2 returned %v, %v", found, err)
	}
}

// TestOperatorReloads checks that Reload calls the function registered with OnReload and returns
// its error.
func TestOperatorReloads(t *testing.T) {
	t.Parallel()
	n := run(t, embedderSettings{}, "--name", "n1")
	if _, err := (adminOperator{n}).Reload(); err == nil {
		t.Error("Reload succeeded without a registered function")
	}
	wrong := errors.New("line 3: there is no key lisen")
	n.OnReload(func() (admin.Reloaded, error) { return admin.Reloaded{}, wrong })
	if _, err := (adminOperator{n}).Reload(); err != wrong {
		t.Error(err)
	}
}

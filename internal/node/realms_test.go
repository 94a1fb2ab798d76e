package node

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const realmRolesFile = `
users: [{authid: joe, role: customer, ticket: t}, {authid: ann, role: teller, ticket: t}]
roles:
  customer: [{uri: global, allow: subscribe}, {uri: kleeblatt.cluster.explain, allow: call}]
realms:
  shop: {}
  bank: {roles: {teller: [{uri: bank, allow: subscribe}]}}
  "tenant.*": {roles: {customer: [{uri: tenant, allow: subscribe}, {uri: kleeblatt.cluster.explain, allow: call}]}}
`

// subscribableTopics returns those of the topics in realmRolesFile to which a user may subscribe.
func subscribableTopics(t *testing.T, n *Node, realm, authID string) string {
	t.Helper()
	c := ticketSession(t, n, realm, authID, "t")
	allowed := []string(nil)
	for _, topic := range []string{"global", "bank", "tenant"} {
		c.send(codec.AppendSubscribe(nil, ser, c.next(), topic, wamp.Exact))
		m, err := c.read()
		if err != nil {
			t.Fatal(err)
		}
		if m.Type == wamp.Subscribed {
			allowed = append(allowed, topic)
		}
	}
	return strings.Join(allowed, " ")
}

func TestRealmRolesReplaceGlobalRoles(t *testing.T) {
	t.Parallel()
	file := configFile(t, realmRolesFile)
	n := runCluster(t, 1, "--config", file)[0]
	expect := func(realm, joe, ann string) {
		t.Helper()
		if j, a := subscribableTopics(t, n, realm, "joe"),
			subscribableTopics(t, n, realm, "ann"); j != joe || a != ann {
			t.Errorf("in %s, joe may subscribe to %q and ann to %q; want %q and %q", realm, j, a, joe, ann)
		}
	}
	expect("shop", "global", "")
	expect("bank", "global", "bank")
	expect("tenant.a", "tenant", "")

	for realm, want := range map[string]string{
		"shop":     `"scope":"global","allow":[]`,
		"tenant.a": `"scope":"realm","allow":["subscribe"]`,
	} {
		proof := &auth.Credentials{AuthID: "joe", Method: auth.MethodTicket, Secret: "t"}
		c, err := wampclient.Dial(t.Context(),
			wampclient.Config{URLs: n.URLs(), Realm: realm, NoReconnect: true, Credentials: proof})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		r, err := c.Call(t.Context(), wamp.ProcedureExplain, wampclient.Args("tenant"), nil)
		if err != nil {
			t.Fatal(err)
		}
		if args, _, _ := r.Payload.JSON(); !strings.Contains(string(args), `"role":"customer",`+want) {
			t.Errorf("explain in %s: %s", realm, args)
		}
	}

	teller := ticketSession(t, n, "bank", "ann", "t")
	teller.subscribe("bank", wamp.Exact)
	if err := reload(t, n, file,
		strings.NewReplacer("  shop:", "  bank:", "  bank:", "  shop:").Replace(realmRolesFile)); err != nil {
		t.Fatal(err)
	}
	if m, err := teller.read(); err != nil || (m.Type != wamp.Goodbye && m.Type != wamp.Unsubscribed) {
		t.Errorf("the subscription was not revoked: %v, %v", m, err)
	}
	expect("shop", "global", "bank")
	expect("bank", "global", "")
}

func TestReloadAddsAndRemovesRealms(t *testing.T) {
	t.Parallel()
	const joe = "users: [{authid: joe, role: r, ticket: t}]\n"
	file := configFile(t, joe+"realms: [realm1, two]")
	n := runCluster(t, 1, "--config", file)[0]
	expectServed := func(want string) {
		t.Helper()
		var served []string
		for _, realm := range []string{"realm1", "two", "three", "b.x"} {
			err := login(t, n, realm, wamp.JSON,
				&auth.Credentials{AuthID: "joe", Method: auth.MethodTicket, Secret: "t"})
			if abort := new(wampclient.AbortError); err == nil {
				served = append(served, realm)
			} else if !errors.As(err, &abort) || abort.Reason != wamp.ErrNoSuchRealm {
				t.Fatalf("joining %s failed with %v, want success or no_such_realm", realm, err)
			}
		}
		if got := strings.Join(served, " "); got != want {
			t.Fatalf("the node serves %q, want %q", got, want)
		}
	}
	stays := ticketSession(t, n, "realm1", "joe", "t")
	leaves := ticketSession(t, n, "two", "joe", "t")
	settings := *n.settingChecksums.Load()

	broken, err := config.Parse([]string{"--realm", "three"})
	if err != nil {
		t.Fatal(err)
	}
	broken.Plugins = []config.Plugin{{Name: "missing", File: file + ".wasm"}}
	if n.Reload(&broken) == nil {
		t.Fatal("a missing plugin was accepted")
	}
	expectServed("realm1 two")
	leaves.publish("t", 1)
	if !maps.Equal(settings, *n.settingChecksums.Load()) {
		t.Error("a failed reload has changed the settings that nodes compare")
	}

	if err := reload(t, n, file, joe+`realms: {realm1: {strict_uri: true}, three: {}, "b.*": {}}`); err != nil {
		t.Fatal(err)
	}
	if m := leaves.expect(wamp.Goodbye); !strings.Contains(string(m.Options.Msg), `realm "two" was removed`) {
		t.Errorf("GOODBYE has the message %q", m.Options.Msg)
	}
	stays.publish("Not.Strict", 1) // the options of an existing realm require a restart
	expectServed("realm1 three b.x")
	if settings["realms"] == (*n.settingChecksums.Load())["realms"] {
		t.Error("nodes still compare the old realms")
	}

	if err := reload(t, n, file, joe+"realms: [realm1, two]"); err != nil {
		t.Fatal(err)
	}
	expectServed("realm1 two")
}

// subscribeUntilRefused returns how many further subscriptions a session gets, up to 20.
func subscribeUntilRefused(t *testing.T, c *client) (count int) {
	t.Helper()
	for ; count < 20; count++ {
		id := c.next()
		c.send(codec.AppendSubscribe(nil, ser, id, fmt.Sprint("topic", id), wamp.Exact))

		m, err := c.read()
		if err != nil {
			t.Fatalf("subscription %d: %v", id, err)
		}
		if m.Type != wamp.Subscribed {
			break
		}
	}
	return count
}

func TestReloadChangesTheLimitsOfARealm(t *testing.T) {
	t.Parallel()
	const template = `
users: [{authid: joe, role: r, ticket: t}]
realms:
  "tenant.*": &tenant {retain_for: 90d, limits: {subscriptions: 3}}
`
	const entry = "  tenant.a: {<<: *tenant, limits: {subscriptions: %d, sessions: %d}}"
	file := configFile(t, template)
	n := runCluster(t, 1, "--config", file)[0]
	open := ticketSession(t, n, "tenant.a", "joe", "t")
	subscriptions := subscribeUntilRefused(t, open)

	for _, plan := range []struct{ subscriptions, sessions int }{{5, 1}, {10, 2}} {
		if err := reload(t, n, file, template+fmt.Sprintf(entry, plan.subscriptions, plan.sessions)); err != nil {
			t.Fatal(err)
		}

		subscriptions += subscribeUntilRefused(t, open)
		if subscriptions != plan.subscriptions {
			t.Errorf("with the plan %+v, the open session has %d subscriptions", plan, subscriptions)
		}
		err := login(t, n, "tenant.a", wamp.JSON,
			&auth.Credentials{AuthID: "joe", Method: auth.MethodTicket, Secret: "t"})
		if isAdmitted := err == nil; isAdmitted != (plan.sessions == 2) {
			t.Errorf("with the plan %+v, a second login has the result %v", plan, err)
		}
	}

	if got := subscribeUntilRefused(t, ticketSession(t, n, "tenant.b", "joe", "t")); got != 3 {
		t.Errorf("another customer gets %d subscriptions, want the template's 3", got)
	}
}

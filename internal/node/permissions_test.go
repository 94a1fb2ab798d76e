package node

import (
	"context"
	"crypto/tls"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// reload writes text to file and reloads the node from it.
func reload(t *testing.T, n *Node, file, text string) error {
	t.Helper()
	testutil.WriteFile(t, file, text)
	cfg, err := config.Parse([]string{"--config", file})
	if err != nil {
		t.Fatal(err)
	}
	return n.Reload(&cfg)
}

const before = `
realms: {realm1: {}, "tenant.*": {}}
users: [{authid: joe, role: worker, ticket: t1}, {authid: ann, role: worker, ticket: t2}, {authid: old, role: worker, ticket: t1}]
roles:
  worker: [{uri: a., match: prefix, allow: [publish, subscribe]}]
`

// A reload changes users and roles while sessions stay open. They keep the subscriptions that are
// still allowed.
func TestRightsChangeWhileTheNodeRuns(t *testing.T) {
	t.Parallel()
	file := configFile(t, before)
	n := runCluster(t, 1, "--config", file)[0]
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	joe := joinAs(t, n, "joe", "t1")
	ann := joinAs(t, n, "ann", "t2")
	heard := make(chan string, 10)
	if _, err := ann.Subscribe(ctx, "a.", wamp.Prefix, func(e wampclient.Event) { heard <- e.Topic }); err != nil {
		t.Fatal(err)
	}
	publish := func(topic string) error {
		_, err := joe.Publish(ctx, topic, wampclient.Payload{}, &wampclient.PublishOptions{Acknowledge: true})
		return err
	}
	in := func(realm, authID, ticket string) bool {
		return login(t, n, realm, wamp.JSON,
			&auth.Credentials{AuthID: authID, Method: auth.MethodTicket, Secret: auth.Secret(ticket)}) == nil
	}
	if publish("a.one") != nil || publish("b.one") == nil || !in("tenant.old", "old", "t1") {
		t.Fatal("the initial rules do not apply")
	}

	if err := reload(t, n, file,
		strings.NewReplacer("authid: old", "authid: zoe", "allow: [publish, subscribe]",
			"allow: [subscribe]}, {uri: b., match: prefix, allow: [publish]").Replace(before)); err != nil {
		t.Fatal(err)
	}
	eventually(t, "joe may publish b.one", func() bool { return publish("b.one") == nil }, n)
	if err := publish("a.one"); !wampclient.HasURI(err, wamp.ErrNotAuthorized) {
		t.Errorf("the old rule still applies: %v", err)
	}
	for _, realm := range []string{"realm1", "tenant.old", "tenant.new"} {
		if in(realm, "old", "t1") || !in(realm, "zoe", "t1") {
			t.Errorf("%s still uses the old users", realm)
		}
	}

	// An invalid configuration changes nothing.
	if err := reload(t, n, file,
		strings.Replace(before, "authid: ann", "authid: "+strings.Repeat("a", 1000), 1)); err == nil {
		t.Error("an oversized authid was accepted")
	}
	if in("realm1", "old", "t1") || publish("b.two") != nil {
		t.Error("part of the invalid configuration was applied")
	}

	if err := reload(t, n, file, before); err != nil {
		t.Fatal(err)
	}
	eventually(t, "joe may publish a.two", func() bool { return publish("a.two") == nil }, n)
	for _, want := range []string{"a.one", "a.two"} {
		if got := <-heard; got != want {
			t.Errorf("ann received %s, want %s", got, want)
		}
	}
}

// A reload ends the sessions whose user, role or realm it no longer allows, and only those.
func TestSessionsEndWithTheirUsers(t *testing.T) {
	t.Parallel()
	const text = `
realms: {realm1: {}, "tenant.*": {}}
unlisted_roles: allow
anonymous: guest
authenticator: {procedure: com.app.who, methods: [ticket], roles: [silver, gold]}
users:
  - {authid: same, role: worker, ticket: t}
  - {authid: gone, role: worker, ticket: t}
  - {authid: demoted, role: worker, ticket: t}
  - {authid: tenant, role: worker, ticket: t, realms: ["tenant.*"]}
  - {authid: moved, role: worker, ticket: t, realms: ["tenant.*"]}
`
	file := configFile(t, text)
	n := runCluster(t, 1, "--config", file)[0]
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	clients := map[string]*wampclient.Client{}
	join := func(realm, authID string) {
		t.Helper()
		c := wampclient.Config{URLs: n.URLs(), Realm: realm, NoReconnect: true}
		if authID != "" {
			c.Credentials = &auth.Credentials{AuthID: authID, Method: auth.MethodTicket, Secret: "t"}
		}
		var err error
		clients[authID], err = wampclient.Dial(ctx, c)
		if err != nil {
			t.Fatalf("user %q cannot join %s: %v", authID, realm, err)
		}
		t.Cleanup(func() { clients[authID].Close() })
	}
	join("realm1", "same")
	if _, err := clients["same"].Register(ctx, "com.app.who", nil,
		func(_ context.Context, i *wampclient.Invocation) (wampclient.Payload, error) {
			args, _, _ := i.Payload.JSON()
			if strings.Contains(string(args), "silver") {
				return wampclient.Args("silver"), nil
			}
			return wampclient.Args("gold"), nil
		}); err != nil {
		t.Fatal(err)
	}
	for _, authID := range []string{"gone", "demoted", "silver", "gold", ""} {
		join("realm1", authID)
	}
	join("tenant.a", "tenant")
	join("tenant.a", "moved")
	reload := func(pairs ...string) {
		t.Helper()
		if err := reload(t, n, file, strings.NewReplacer(pairs...).Replace(text)); err != nil {
			t.Fatal(err)
		}
	}
	stay := func(who ...string) {
		t.Helper()
		for _, authID := range who {
			if _, err := clients[authID].Publish(ctx, "a.b", wampclient.Payload{},
				&wampclient.PublishOptions{Acknowledge: true}); err != nil {
				t.Errorf("the session of %q should have survived the reload, but cannot publish: %v", authID, err)
			}
		}
	}

	reload()
	stay("same", "gone", "demoted", "tenant", "moved", "silver", "gold", "")
	reload("authid: gone", "authid: new", "demoted, role: worker", "demoted, role: guest",
		`moved, role: worker, ticket: t, realms: ["tenant.*"]`, "moved, role: worker, ticket: t, realms: [realm1]",
		", gold]", "]", "anonymous: guest", "anonymous: off")
	for _, authID := range []string{"gone", "demoted", "moved", "gold", ""} {
		select {
		case <-clients[authID].Done():
		case <-ctx.Done():
			t.Errorf("the session of %q is still open", authID)
		}
	}
	stay("same", "tenant", "silver")
}

// An anonymous callee is not invoked when a reload makes its procedure the authenticator.
func TestAnonymousCalleeIsNotUsedAsAuthenticatorAfterReload(t *testing.T) {
	t.Parallel()
	text := "unlisted_roles: allow\nanonymous: anonymous\nusers: [{authid: boss, role: admin, ticket: t1}]\n"
	file := configFile(t, text)
	n := runCluster(t, 1, "--config", file)[0]
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	outsider, err := wampclient.Dial(ctx, wampclient.Config{URLs: n.URLs(), Serializer: wamp.JSON, NoReconnect: true})
	if err != nil {
		t.Fatal(err)
	}
	defer outsider.Close()
	who := func(_ context.Context, i *wampclient.Invocation) (wampclient.Payload, error) {
		t.Errorf("the anonymous callee was invoked: %v", i.Payload)
		return wampclient.Args("admin"), nil
	}
	if _, err := outsider.Register(ctx, "com.app.who", nil, who); err != nil {
		t.Fatal(err)
	}
	if err := reload(t, n, file, text+"authenticator: com.app.who\n"); err != nil {
		t.Fatal(err)
	}
	if login(t, n, "realm1", wamp.JSON, &auth.Credentials{AuthID: "friend", Method: auth.MethodTicket, Secret: "x"}) ==
		nil {
		t.Error("the anonymous callee admitted a user")
	}
}

// The bridge's cached sessions end when their user is removed.
func TestRightsChangeForTheBridge(t *testing.T) {
	t.Parallel()
	file := configFile(t, before)
	n := run(t, embedderSettings{}, "--config", file, "--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1")
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	status := func() int {
		t.Helper()
		status, _ := postTo(t, n, "/publish", `{"topic":"a.one"}`, func(r *http.Request) {
			r.SetBasicAuth("joe", "t1")
		})
		return status
	}
	if s := status(); s != http.StatusOK {
		t.Fatalf("joe: %d", s)
	}
	if err := reload(t, n, file, strings.Replace(before, "authid: joe", "authid: zoe", 1)); err != nil {
		t.Fatal(err)
	}
	if s := status(); s != http.StatusUnauthorized {
		t.Errorf("the removed user joe got status %d", s)
	}
}

// After a reload, new handshakes use the new certificate.
func TestCertificatesChangeWhileTheNodeRuns(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "k.yaml")
	text := func(name string) string {
		selfSigned(t, dir, name)
		return "cert: " + filepath.Join(dir, name+".pem") + "\nkey: " + filepath.Join(dir, name+".key") + "\n"
	}
	testutil.WriteFile(t, file, text("old"))
	n := run(t, embedderSettings{}, "--config", file, "--listen", "rss://127.0.0.1:0")
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	address := n.server.Addrs()[1].String() // the first address is the link listener
	shown := func() string {
		return dialTLS(t, address, &tls.Config{InsecureSkipVerify: true}).state.PeerCertificates[0].Subject.CommonName
	}
	if shown() != "old" {
		t.Fatal("the node does not present the initial certificate")
	}
	if err := reload(t, n, file, text("new")); err != nil {
		t.Fatal(err)
	}
	if name := shown(); name != "new" {
		t.Errorf("the certificate is still that of %s", name)
	}
}

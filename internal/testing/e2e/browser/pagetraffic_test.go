//go:build unix

package browser

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// An operator on n1 finds a failing procedure and a denied subscriber on n2, whose names are all
// markup.
func TestPageTrafficInBrowser(t *testing.T) {
	const (
		token, markup              = "a token of sixteen", `<svg/onload=alert(1)>"&x=`
		procedure, failure, secret = "com.call" + markup, "com.error" + markup, "com.secret" + markup
		topic, user                = "com.news\u202e" + markup, "eve" + markup
	)
	config := fmt.Sprintf("users: [{authid: %q, role: app, ticket: secret}]\n"+
		"roles: {app: [{uri: com., match: prefix, allow: [call, register, publish, subscribe]}, {uri: %q, deny: subscribe}]}\n", user, secret)
	c := e2e.StartCluster(t, 2, "--admin-token-file", testutil.TempFile(t, "token", token+"\n"),
		"--config", testutil.TempFile(t, "node.yaml", config))
	b := startBrowser(t)
	ctx, cancel := e2e.Context(t)
	defer cancel()
	eve := e2e.Connect(t, client.Config{
		Credentials: &auth.Credentials{Method: auth.MethodTicket, AuthID: user, Secret: "secret"},
	}, c.Nodes[1].WS())
	session := strconv.FormatUint(eve.SessionID(), 10)
	var calls atomic.Int64
	if _, err := eve.Register(ctx, procedure, nil, func(context.Context, *client.Invocation) (client.Payload, error) {
		if calls.Add(1)%6 == 0 {
			return client.Payload{}, &client.Error{URI: failure}
		}
		return client.Payload{}, nil
	}); err != nil {
		t.Fatal(err)
	}
	e2e.Subscribe(t, eve, "com.quiet"+markup)
	repeat(t, func() {
		eve.Call(t.Context(), procedure, client.Payload{}, nil)
		eve.Publish(t.Context(), topic, client.Payload{}, nil)
		eve.Subscribe(t.Context(), secret, wamp.Exact, func(client.Event) {})
	})
	shows := func(selector, text string) {
		t.Helper()
		b.awaitText(selector, text)
		b.await(`!document.querySelector("[onload]")`)
	}

	// Without the token, the page shows that calls fail, but no names.
	b.open("http://" + c.Nodes[0].Admin + "/")
	b.see(1360, 900, "light")
	shows("#state.warning", "of all calls are failing")
	shows("#cluster-plots figcaption .critical", "Failed/s")
	b.eval(`location.hash = "#procedures"`)
	shows("#login", "Enter a token")
	b.await(`!document.body.textContent.includes("com.call")`)
	b.login("the wrong token, too")
	shows("#login", "rejected")
	b.login(token)
	shows("#procedures-table tbody", procedure)

	// A finding links to its row.
	b.eval(`location.hash = "#overview"`)
	shows("#attention", procedure)
	b.click(`#attention a[href^="#procedures"]`)
	shows("#procedures-table tr[aria-current]", procedure)
	shows("#detail", failure)
	b.picture("failing-procedure")

	b.eval(`location.hash = "#topics"`)
	shows("#topics-table tbody", `com.news\u{202e}`+markup)
	shows("#topics-table tbody", "com.quiet"+markup)
	b.eval(`location.hash = "#realms"`)
	shows("#realms-table tbody", "realm1")

	// The URL restores the view in a new page, which asks for the token again.
	b.eval(`location.hash = "#sessions"`)
	shows("#sessions-table tbody", user)
	shows("#findings", "was denied: subscribe "+secret)
	b.click("#sessions-table th:last-child button")
	b.await(`location.hash === "#sessions?sort=-denials"`)
	b.eval(
		`Object.assign(document.querySelector("#sessions-table input"), {value: "eve"}).dispatchEvent(new Event("input"))`,
	)
	b.await(`document.querySelector("#sessions-table tbody a").hash.includes("q=eve")`)
	b.click("#sessions-table tbody a")
	b.await(`location.hash === "#sessions?sort=-denials&q=eve&select=` + session +
		`" && localStorage.length + sessionStorage.length === 0`)
	b.open(b.eval("location.href"))
	b.see(1360, 900, "dark")
	b.login(token)
	shows("#sessions-table th[aria-sort=descending]", "Denied")
	for _, text := range []string{user, "subscribe " + secret, "com.quiet" + markup, procedure, "Bytes in/s"} {
		shows("#detail", text)
	}
	b.picture("denied-session")
	b.click(`#detail dt a[href*="com.secret"]`)
	shows("#explanation", "Denied")
	b.eval(`location.hash = "#explain?session=` + session + `"`)
	b.await(`document.activeElement.name === "uri"`)

	// A frozen node is marked as missing, and the views keep working.
	b.eval(`location.hash = "#nodes"`)
	c.Nodes[1].Signal(syscall.SIGSTOP)
	defer c.Nodes[1].Signal(syscall.SIGCONT)
	shows("#missing", "exclude 1 node: n2")
	shows("#nodes-table tbody", "not responding")
}

// The demo's link shows sessions and topics, which still need the token. A denial leaves the
// overview green, unless an authorizer has failed.
func TestPageOfDemoInBrowser(t *testing.T) {
	d := e2e.NewDemo(t)
	b := startBrowser(t)
	d.Start("--config", testutil.TempFile(
		t,
		"node.yaml",
		"roles: {anonymous: {authorizer: com.absent, rules: [{uri: com.news, allow: publish}, {uri: com.secret, deny: call}]}}",
	))
	var link []string
	e2e.Eventually(t, "the demo prints its link", func() bool {
		link = regexp.MustCompile(`((http://\S+/)#\S*token=\w+)\n`).FindStringSubmatch(d.Log.String())
		return link != nil
	})
	response, err := http.Get(link[2] + "traffic")
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	if response.StatusCode != http.StatusUnauthorized {
		t.Errorf("/traffic without the token: %s", response.Status)
	}
	session := e2e.Connect(t, client.Config{}, "ws://"+d.Address(2)+"/ws")
	repeat(t, func() {
		session.Publish(t.Context(), "com.news", client.Payload{}, nil)
		session.Call(t.Context(), "com.secret", client.Payload{}, nil)
	})
	b.open(link[1])
	b.see(1360, 900, "light")
	b.await(`location.hash === "#overview"`)
	b.eval(`location.hash = "#topics"`)
	b.awaitText("#topics-table tbody", "com.news")
	b.eval(`location.hash = "#sessions"`)
	b.awaitText("#sessions-table tbody", "anonymous")
	b.awaitText("#findings .info", "was denied: call com.secret")
	b.eval(`location.hash = "#overview"`)
	b.awaitText("#state.well", "were denied")
	b.await(`!document.querySelector("#attention li, #views [data-count], .plots .critical")`)
	b.awaitText("#legend .critical", "critical alarm")
	b.picture("demo")

	e2e.Connect(t, client.Config{}, "ws://"+d.Address(3)+"/ws").Call(t.Context(), "com.other", client.Payload{}, nil)
	b.awaitText("#attention", "call com.other because its authorizer failed")
}

// An operator on n1 finds the one callee that fails on n2. Only the full token shows payloads.
func TestPageDebuggingInBrowser(t *testing.T) {
	const markup = `private <svg/onload=alert(1)>`
	c := e2e.StartCluster(t, 2, e2e.DebugFlags(t)...)
	b := startBrowser(t)
	expires := time.Now().Add(10 * time.Minute)
	for i, user := range []string{"billing-1", "billing-2"} {
		callee := e2e.DebugLogin(t, c.Nodes[i].WS(), user, expires)
		if _, err := callee.Register(t.Context(), "app.charge", &client.RegisterOptions{Invoke: wamp.RoundRobin},
			func(context.Context, *client.Invocation) (client.Payload, error) {
				if i == 1 {
					return client.Payload{}, &client.Error{URI: "app.broken", Payload: client.Args(markup)}
				}
				return client.Payload{}, nil
			}); err != nil {
			t.Fatal(err)
		}
	}
	ann := e2e.DebugLogin(t, c.Nodes[0].WS(), "ann", expires)
	e2e.FillTopic(t, ann, "chat.room", markup)
	repeat(t, func() {
		ann.Call(t.Context(), "app.charge", client.Payload{}, nil)
		ann.Publish(t.Context(), "chat.room", client.Payload{}, nil)
	})
	b.open("http://" + c.Nodes[0].Admin + "/")
	b.see(1360, 900, "light")
	for _, token := range []string{e2e.DebugFull, e2e.DebugReadOnly} {
		b.eval(`location.hash = "#overview"`)
		b.login(token)
		for _, v := range []struct{ hash, selector, text, private string }{
			{"overview", "#attention", "callee billing-2", "called by ann on n1: app.broken: " + markup},
			{"procedures?select=realm1+app.charge", "#detail", "billing-2 on n2", markup},
			{"topics?select=realm1+chat.room", "#detail", "2 events", markup},
			{"explain?realm=realm1&uri=chat.room", "#explanation", "Members: 1", markup},
			{"explain?realm=realm1&user=ann&uri=app.charge", "#explanation", "Would call", ""},
			{fmt.Sprint("sessions?select=", ann.SessionID()), "#detail", e2e.DebugIssuer, ""},
		} {
			b.eval(`location.hash = "#` + v.hash + `"`)
			b.awaitText(v.selector, v.text)
			if token == e2e.DebugFull {
				b.awaitText(v.selector, v.private)
				b.await(`!document.querySelector("[onload]")`)
				b.picture("debugging-" + v.hash)
			} else if strings.Contains(b.eval(`document.body.innerText`), "private") {
				t.Errorf("%s shows a payload to a read-only token", v.hash)
			}
		}
		b.click("#logout")
	}

	checkLateSampleIsDropped(b, markup)
}

// checkLateSampleIsDropped delays a response for the full token until the page has the read-only
// one.
func checkLateSampleIsDropped(b *browser, payload string) {
	b.t.Helper()
	b.eval(`location.hash = "#overview"`)
	b.login(e2e.DebugFull)
	b.awaitText("#attention", payload)
	b.eval(`((fetch) => {
		window.held = [];
		window.fetch = async (url, options) => {
			const response = await fetch(url, options);
			if (!url.startsWith("./traffic?")) return response;
			const body = await response.text();
			await new Promise((release) => held.push(release));
			return new Response(body);
		};
	})(fetch)`)
	b.await("held.length === 1")

	b.click("#logout")
	b.login(e2e.DebugReadOnly)
	b.eval("held[0]()")
	b.await("held.length === 2") // the page polls again only after it has handled the response

	if strings.Contains(b.eval("document.body.innerText"), payload) {
		b.t.Error("the page shows a payload that it has requested with the previous token")
	}
}

// The page's table and name abbreviation work on any data, so these cases feed them directly.
func TestPageTableInBrowser(t *testing.T) {
	n := e2e.StartCluster(t, 1).Nodes[0]
	b := startBrowser(t)
	b.open("http://" + n.Admin + "/")
	b.eval(
		`Promise.all(["table", "format"].map((m) => import("./page/" + m + ".js"))).then((m) => window.modules = Object.assign({}, ...m))`,
	)
	b.await("window.modules")
	b.eval(`(() => {
		const box = document.body.appendChild(Object.assign(document.createElement("div"), {id: "test-table"}));
		const table = new modules.Table("test", {key: (r) => r[0], sort: "-rate", selectable: true, estimated: (r) => r[0] === "d",
			columns: [{key: "name", title: "", value: (r) => r[0]}, {key: "rate", title: "", value: (r) => r[1], format: String}]});
		window.update = (rates) => (table.update(Object.entries(rates)), [...box.querySelectorAll("tbody tr")].map((tr) => tr.textContent).join(" "));
		window.abbreviate = (...names) => (modules.setNodeNames(names), names.map(modules.nodeName).join(" "));
	})()`)
	for _, c := range []struct{ what, script, want string }{
		{"sorted", `update({a: 10, b: 100, c: 95})`, "b100 c95 a10"},
		{"similar rows stay in place", `update({a: 10, b: 95, c: 100})`, "b95 c100 a10"},
		{"a clear change moves a row", `update({a: 500, b: 95, c: 100})`, "a500 b95 c100"},
		{"a moved row keeps the focus",
			`(window.first = document.querySelector("#test-table tbody a"), first.focus({focusVisible: false}),
			update({a: 1, b: 95, c: 100}), document.activeElement === first)`, "true"},
		{"a selection holds the order",
			`(first.blur(), update({a: 500, b: 95, c: 100}), getSelection().selectAllChildren(first),
			update({b: 1, c: 900, d: 7}) + " " + getSelection())`, "a500 b1 c900 d~7 a"},
		{"until it ends", `(getSelection().removeAllRanges(), update({b: 1, c: 900, d: 7}))`, "c900 d~7 b1"},
		{"a small lead moves a row in the end",
			`(update({a: 30}), update({a: 30, b: 36}), ((now) => Date.now = () => now() + 10000)(Date.now),
			update({a: 30, b: 36}))`, "b36 a30"},
		{
			"pods",
			`abbreviate("kleeblatt-prod-eu-central-1-7d9f8b6c5-x2k4p", "kleeblatt-prod-eu-central-1-7d9f8b6c5-x2k9z", "n1")`, "…x2k4p …x2k9z n1",
		},
		// The page sets the node names at each update, so one script has to set and use them.
		{"in a sentence",
			`(abbreviate("kleeblatt-prod-eu-central-1-7d9f8b6c5-x2k4p", "kleeblatt-prod-eu-central-1-7d9f8b6c5-x2k9z", "n1"),
			modules.withNodeNames("(on kleeblatt-prod-eu-central-1-7d9f8b6c5-x2k4p)."))`, "(on …x2k4p)."},
		{
			"units", `modules.keepUnits("p50 1.7 s, left 16 s ago, 2 sessions").replaceAll("\u00a0", "_")`,
			"p50 1.7_s, left 16_s_ago, 2 sessions",
		},
		{
			"a rollout", `abbreviate("kleeblatt-prod-7d9f8b6c5-x2k4p", "kleeblatt-prod-55c8d7f9b-x2k4p")`,
			"…7d9f8b6c5… …55c8d7f9b…",
		},
		{"host names", `abbreviate("wamp1.prod.example.com", "wamp12.prod.example.com")`, "wamp1… wamp12…"},
		{
			"names stay distinct", `abbreviate("routernumber1ofthecluster", "routernumber2ofthecluster")`,
			"routernumber1ofthecluster routernumber2ofthecluster",
		},
	} {
		if got := b.eval(c.script); got != c.want {
			t.Errorf("%s: got %q, want %q", c.what, got, c.want)
		}
	}
}

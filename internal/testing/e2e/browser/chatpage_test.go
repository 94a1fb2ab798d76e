//go:build unix

package browser

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/transport/client"
)

// This file is the harness for the chat example. It uses the pages as a person does, and reads only
// what they show.

// chatProbe runs in each page before the user signs in. It records the tokens, each version of the
// member lists, notifications, reconnects and uncaught errors. While probe.offline is set, requests
// for a token fail.
const chatProbe = `(() => {
	window.probe = {tokens: [], lists: {}, errors: [], toasts: [], reconnects: 0, offline: false};
	window.$ = (selector) => document.querySelector(selector);
	window.texts = (selector, parent = document) => [...parent.querySelectorAll(selector)].map((e) => e.textContent);
	addEventListener("error", ({message}) => probe.errors.push(message));
	addEventListener("unhandledrejection", ({reason}) => probe.errors.push(String(reason)));
	const fetch = window.fetch;
	window.fetch = async (url, options) => {
		if (url === "/token" && probe.offline) throw new TypeError("the backend is unreachable");
		const response = await fetch(url, options);
		if (url === "/token" && response.ok) probe.tokens.push(await response.clone().text());
		return response;
	};
	new MutationObserver((records) => {
		for (const {target, addedNodes} of records) {
			if (target.id === "toasts") probe.toasts.push(...[...addedNodes].map((toast) => toast.textContent));
			if (target.id === "status" && addedNodes[0]?.data === "Reconnecting…") probe.reconnects++;
			if (!target.matches(".members")) continue;
			const lists = (probe.lists[target.closest(".panel").id] ??= []);
			const names = [...addedNodes].flatMap((member) => texts(".name", member)).join(" ");
			if (names !== lists.at(-1)) lists.push(names);
		}
	}).observe(document.body, {subtree: true, childList: true});
})()`

// chatApp is the running example and a browser.
type chatApp struct {
	*e2e.Demo
	browser *browser
	url     string
	pages   []*chatPage // those of users who are signed in
	// sent holds the texts that must appear in each panel, by "tenant/room" or "tenant/inbox/user"
	// and then by sender.
	sent     map[string]map[string][]string
	messages int
}

// chatPage is one user's tab.
type chatPage struct {
	*chatApp
	tenant, name string
	session      string // of the browser
}

// startChat runs the example as "make example" does, but on free ports and with short-lived tokens.
func startChat(t *testing.T) *chatApp {
	c := &chatApp{Demo: e2e.NewDemo(t), browser: startBrowser(t), sent: map[string]map[string][]string{}}
	backend := filepath.Join(t.TempDir(), "chat")
	listen := ports.Address(t)
	if out, err := exec.Command("go", "build", "-o", backend, e2e.ChatDir).CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	c.url, c.Env = "http://"+listen+"/", []string{"CHAT_SECRET=" + e2e.ChatSecret}
	c.Start("--config", filepath.Join(e2e.ChatDir, "node.yaml"), "--exec",
		fmt.Sprintf("%q -listen %s -lifetime %v -nodes %s,%s,%s",
			backend, listen, e2e.ChatLifetime, c.ws(1), c.ws(2), c.ws(3)))
	c.PID(e2e.DemoNodes, 1) // the cluster is ready
	e2e.Eventually(t, "the backend serves the page", c.serving)
	return c
}

func (c *chatApp) ws(node int) string { return "ws://" + c.Address(node) + "/ws" }

func (c *chatApp) serving() bool {
	response, err := http.Get(c.url)
	return err == nil && response.Body.Close() == nil
}

// open shows the sign-in page in a new tab.
func (c *chatApp) open(tenant, name string) *chatPage {
	c.T.Helper()
	c.browser.open(c.url)
	p := &chatPage{chatApp: c, tenant: tenant, name: name, session: c.browser.session}
	// Chromium slows down the timers of tabs in the background.
	c.browser.call("Emulation.setFocusEmulationEnabled", map[string]any{"enabled": true}, nil)
	p.await("the sign-in page", `document.querySelector(".account")`)
	p.eval(chatProbe)
	return p
}

// signIn clicks on the user. The page's random choice of a node is fixed.
func (p *chatPage) signIn(node int) *chatPage {
	p.T.Helper()
	p.eval(fmt.Sprintf(`(() => {
		const random = Math.random;
		Math.random = () => ((Math.random = random), (%d - 0.5) / 3);
		$('[data-user="%s"]').click();
	})()`, node, p))
	p.await("all rooms", `!$("#controls").disabled`)
	p.pages = append(p.pages, p)
	return p
}

func (p *chatPage) String() string { return p.tenant + "/" + p.name }

func (p *chatPage) eval(expression string) string {
	p.T.Helper()
	p.browser.session = p.session
	return p.browser.eval(expression)
}

func (p *chatPage) read(expression string, result any) {
	p.T.Helper()
	if err := json.Unmarshal([]byte(p.eval("JSON.stringify("+expression+")")), result); err != nil {
		p.T.Fatalf("cannot decode the value of %s: %v", expression, err)
	}
}

func (p *chatPage) shows(condition string) bool {
	p.T.Helper()
	return p.eval("Boolean("+condition+")") == "true"
}

func (p *chatPage) await(what, condition string) {
	p.T.Helper()
	p.browser.session = p.session
	p.browser.awaitAs(fmt.Sprintf("%s shows %s", p, what), condition)
}

func (p *chatPage) picture(name string, width, height int, scheme string) {
	if os.Getenv("KLEEBLATT_PICTURES") == "" {
		return
	}
	p.browser.session = p.session
	p.browser.see(width, height, scheme)
	p.browser.picture(name)
}

// key identifies what a panel of the user owner shows.
func (p *chatPage) key(panel, owner string) string {
	if panel == "inbox" {
		return p.tenant + "/inbox/" + owner
	}
	return p.tenant + "/" + panel
}

// write submits the form of a panel. to is the recipient, if the panel is the inbox.
func (p *chatPage) write(panel, to, text string) {
	p.T.Helper()
	p.eval(fmt.Sprintf(`((form) => {
		if (form.to) form.to.value = %q;
		form.text.value = %q;
		form.requestSubmit();
	})($("#%s form"))`, to, text, panel))

	// The sender's inbox gets a copy of a private message.
	for _, key := range slices.Compact([]string{p.key(panel, to), p.key(panel, p.name)}) {
		if p.sent[key] == nil {
			p.sent[key] = map[string][]string{}
		}
		p.sent[key][p.name] = append(p.sent[key][p.name], text)
	}
	p.messages++
}

// panels returns the texts in each panel, by sender.
func (p *chatPage) panels() (panels map[string]map[string][]string) {
	p.T.Helper()
	p.read(`Object.fromEntries([...document.querySelectorAll(".panel")].map((panel) => {
		const bySender = {}, senders = texts(".message .name", panel);
		texts(".message .text", panel).forEach((text, i) => (bySender[senders[i]] ??= []).push(text));
		return [panel.id, bySender];
	}))`, &panels)
	return panels
}

// awaitMessages waits until the page shows all that was sent to its panels, in each sender's order,
// and nothing else. It returns the number of messages.
func (p *chatPage) awaitMessages() (shown int) {
	p.T.Helper()
	var difference string
	defer func() {
		if difference != "" {
			p.T.Log(difference)
		}
	}()
	e2e.Eventually(p.T, p.String()+" shows exactly the messages that were sent", func() bool {
		shown = 0
		difference = ""
		for panel, got := range p.panels() {
			if want := p.sent[p.key(panel, p.name)]; !maps.EqualFunc(got, want, slices.Equal) {
				difference += fmt.Sprintf("\n%s of %s has\n%q\nwant\n%q", panel, p, got, want)
			}
			for _, texts := range got {
				shown += len(texts)
			}
		}
		return difference == ""
	})
	return shown
}

func (p *chatPage) tokens() (tokens []string) {
	p.T.Helper()
	p.read("probe.tokens", &tokens)
	return tokens
}

// lastingToken returns the page's latest token as the backend issues it by default, with a lifetime
// of one minute. A node that refuses it cannot have done so because it has expired.
func (p *chatPage) lastingToken() string {
	p.T.Helper()
	tokens := p.tokens()
	claims := jwt.MapClaims{}
	if _, _, err := jwt.NewParser().ParseUnverified(tokens[len(tokens)-1], claims); err != nil {
		p.T.Fatal(err)
	}
	claims["exp"] = claims["iat"].(float64) + time.Minute.Seconds()
	token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(e2e.ChatSecret))
	if err != nil {
		p.T.Fatal(err)
	}
	return token
}

// join logs in at one node without the page.
func (c *chatApp) join(node int, tenant, token string) (*client.Client, error) {
	ctx, cancel := e2e.Context(c.T)
	defer cancel()
	options := &client.Options{
		Realm:  "tenant." + tenant,
		Login:  client.Ticket("", token),
		Notify: func(client.Notice) {},
	}
	session, err := client.Dial(ctx, []string{c.ws(node)}, options)
	if err == nil {
		c.T.Cleanup(func() { session.Close() })
	}
	return session, err
}

// colleagues returns the sorted names of the signed-in users of the page's tenant.
func (p *chatPage) colleagues() (names []string) {
	for _, other := range p.pages {
		if other.tenant == p.tenant {
			names = append(names, other.name)
		}
	}
	slices.Sort(names)
	return names
}

// awaitMembers waits until the common rooms list exactly the signed-in users of the tenant.
func (p *chatPage) awaitMembers() {
	p.T.Helper()
	want := strings.Join(p.colleagues(), " ")
	p.await("the members "+want,
		fmt.Sprintf(`["general", "random"].every((room) => texts("#room-" + room + " .member .name").join(" ") === %q)`,
			want))
}

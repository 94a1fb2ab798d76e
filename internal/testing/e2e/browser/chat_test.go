//go:build unix

package browser

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/transport/client"
)

// TestChatInBrowser drives the example with two tenants while tokens expire, a node is killed and a
// user is banned.
func TestChatInBrowser(t *testing.T) {
	c := startChat(t)
	ann := c.open("acme", "ann")
	ann.picture("chat-login", 1000, 560, "light")
	ann.signIn(1)
	bob := c.open("acme", "bob").signIn(2)
	smith := c.open("acme", "bob.smith").signIn(3)
	eve := c.open("acme", "eve").signIn(1)
	otherBob := c.open("globex", "bob").signIn(3)
	otherEve := c.open("globex", "eve").signIn(1)
	for _, p := range c.pages {
		p.awaitMembers()
		p.eval(`Object.values(probe.lists).forEach((lists) => lists.splice(0, lists.length - 1))`)
	}
	before := strings.Join(ann.colleagues(), " ")

	// A quiet room, for the history. The pages must show the markup as text.
	for _, m := range []struct {
		from *chatPage
		text string
	}{
		{ann, "Good morning! The release is planned for 14:00."},
		{bob, "The migration has finished on staging."},
		{eve, `<img src=x onerror="document.body.remove()"> <b>Does HTML work here?</b>`},
		{smith, "It does not. I am off to lunch, back in an hour."},
		{otherEve, "Only Globex can read this."},
	} {
		m.from.write("room-random", "", m.text)
		m.from.awaitMessages()
	}
	smith.eval(`$("#away").click()`)
	bob.write("inbox", "ann", "Do you have a minute?")
	ann.write("room-staff", "", "Only moderators can read this.")
	ann.await("that bob.smith is away", `texts("#room-random .away .name").join() === "bob.smith"`)
	ann.awaitMessages()
	ann.eval(`$("[aria-controls=room-random]").click()`)
	ann.picture("chat-phone", 390, 700, "dark")
	ann.picture("chat", 1000, 440, "light")
	refusals := c.checkPrivacy(bob)

	// n1 dies with messages in flight. It is suspended first, so that its users are certain to have
	// unacknowledged publications and missed events.
	c.talk()
	victim := c.PID(1, 1)
	onVictim := fmt.Sprintf(`$("#status").textContent.endsWith(%q)`, c.Address(1))
	moved := slices.DeleteFunc(slices.Clone(c.pages), func(p *chatPage) bool { return !p.shows(onVictim) })
	if len(moved) == 0 {
		t.Fatal("no page is connected to n1")
	}
	c.talk()
	syscall.Kill(victim, syscall.SIGSTOP)
	// Its peers would take a second of silence for a partition, and report a gap, so a slow round
	// does not delay the kill.
	kill := sync.OnceFunc(func() { syscall.Kill(victim, syscall.SIGKILL) })
	time.AfterFunc(400*time.Millisecond, kill)
	c.talk()
	kill()
	roundsBefore := len(c.sent["acme/room-general"]["ann"])
	c.talkUntil("the users of n1 have failed over", func() bool {
		return !slices.ContainsFunc(moved, func(p *chatPage) bool {
			return !p.shows(`$("#status.connected") && probe.reconnects`)
		})
	})

	// n1 is down when eve is banned, unless the machine is very slow. It has to learn of the ban
	// when it restarts.
	stolen := eve.lastingToken()
	for node := 2; node <= e2e.DemoNodes; node++ {
		if _, err := c.join(node, "acme", stolen); err != nil {
			t.Fatalf("n%d refuses the token before the ban: %v", node, err)
		}
	}
	deliveries := eve.awaitMessages()
	eve.checkQuiet(before)
	c.pages = slices.DeleteFunc(c.pages, func(p *chatPage) bool { return p == eve })
	ann.eval(`$('#room-random [aria-label="Ban eve"]').click()`)
	ann.await("the result of the ban", `probe.toasts.some((text) => text.startsWith("eve is banned"))`)

	// The backend becomes unreachable for bob, so his token expires. He keeps writing while he is
	// disconnected.
	bob.eval("probe.offline = true")
	c.talkUntil("bob's session has expired", func() bool { return bob.shows(`$("#status.lost")`) })
	c.talk()
	bob.eval("probe.offline = false")
	c.talkUntil("n1 is back, and all pages have outlived their first token", func() bool {
		return c.isReady(1) && !slices.ContainsFunc(c.pages, func(p *chatPage) bool { return len(p.tokens()) < 4 })
	})
	// The history may lack what n1 accepted in its last moment, so its last 50 messages have to be
	// later ones.
	for len(c.sent["acme/room-general"]["ann"]) < roundsBefore+50/len(ann.colleagues())+1 {
		c.talk()
	}

	const banNotice = `document.querySelector("#reason")?.textContent.trim() === "A moderator has banned you."`
	eve.await("that she is banned", banNotice)
	for node := 1; node <= e2e.DemoNodes; node++ {
		if _, err := c.join(node, "acme", stolen); !errors.Is(err, &client.Error{URI: "kleeblatt.error.revoked"}) {
			t.Errorf("eve returns to n%d with her old token: %v", node, err)
		}
		if _, err := c.join(node, "globex", otherEve.lastingToken()); err != nil {
			t.Errorf("n%d refuses the other tenant's eve: %v", node, err)
		}
	}
	eve.eval(`(window.signedIn = true, document.querySelector('[data-user="acme/eve"]').click())`)
	eve.await("that she is still banned", "!window.signedIn && "+banNotice)

	// bob may still be reconnecting, with messages to send.
	for _, p := range c.pages {
		p.awaitMessages()
	}

	// A new tab gets the history from the restarted node, and does not change the member lists.
	second := c.open("acme", "bob.smith").signIn(1)
	c.pages = c.pages[:len(c.pages)-1]
	second.checkHistory()

	tokens := 0
	for _, p := range c.pages {
		deliveries += p.awaitMessages()
		tokens += len(p.tokens())
		p.awaitMembers()
		if now := strings.Join(p.colleagues(), " "); p.tenant == otherBob.tenant {
			p.checkQuiet(now)
		} else {
			p.checkQuiet(before, now)
		}
	}

	c.Cmd.Process.Signal(syscall.SIGINT)
	c.AwaitExit(e2e.ExitOK)
	if c.serving() || c.isReady(1) || c.isReady(2) || c.isReady(3) {
		t.Error("the backend or a node has outlived Ctrl-C")
	}
	if !t.Failed() {
		t.Logf(
			"chat: 6 users in 2 tenants, %d failed over, %d tokens, %d messages, %d deliveries, 0 lost, 0 duplicated, 0 flickers, "+
				"%d forbidden requests refused, banned token refused by %d nodes",
			len(moved),
			tokens,
			c.messages,
			deliveries,
			refusals,
			e2e.DemoNodes,
		)
	}
}

func TestChatExplainsItselfInBrowser(t *testing.T) {
	c := startChat(t)
	bob := c.open("acme", "bob").signIn(1)
	bob.write("inbox", "ann", "Are you there?")
	bob.write("room-general", "", "Before the outage")
	bob.eval(`((form) => (form.text.value = "  ", form.requestSubmit()))($("#room-general form"))`)
	bob.awaitMessages()

	ann := c.open("acme", "ann").signIn(2)
	ann.await("a badge", `$("[aria-controls=inbox] .unread").textContent === "1"`)
	ann.awaitMessages()
	bob.awaitMembers()

	// The grace period of a lost connection would outlast the test's patience.
	ann.eval(`location.href = "about:blank"`)
	c.pages = c.pages[:1]
	bob.awaitMembers()

	for node := 1; node <= e2e.DemoNodes; node++ {
		syscall.Kill(c.PID(node, 1), syscall.SIGKILL)
	}
	bob.await("the outage", `$("#status.lost")`)
	bob.write("room-general", "", "During the outage")
	bob.await("the pending message", `texts("#room-general .pending li").join() === "During the outage"`)
	bob.picture("chat-pending-phone", 390, 700, "light")

	c.PID(e2e.DemoNodes, 2)
	bob.await("that the history is gone", `texts("#room-general .notice").includes("The earlier messages are gone.")`)
	bob.await("the message", `texts("#room-general .text").join() === "During the outage" && !$(".pending li")`)
	bob.picture("chat-gone", 1280, 600, "light")
}

// talk makes each user write to the busy room, and to the inbox of the next colleague.
func (c *chatApp) talk() {
	c.T.Helper()
	for _, p := range c.pages {
		names := p.colleagues()
		p.write("room-general", "", fmt.Sprint(p, " ", c.messages))
		p.write("inbox", names[(slices.Index(names, p.name)+1)%len(names)], fmt.Sprint(p, " ", c.messages))
	}
}

// talkUntil keeps the users writing until done returns true. The pause only bounds the load.
func (c *chatApp) talkUntil(what string, done func() bool) {
	c.T.Helper()
	pause := time.NewTicker(200 * time.Millisecond)
	defer pause.Stop()
	e2e.Eventually(c.T, what, func() bool {
		select {
		case <-pause.C:
			c.talk()
		default:
		}
		return done()
	})
}

func (c *chatApp) isReady(node int) bool {
	response, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/readyz", c.Port+e2e.DemoNodes+node-1))
	return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
}

// checkPrivacy uses the token of acme's bob for requests that the page does not offer, and returns
// how many were refused.
func (c *chatApp) checkPrivacy(bob *chatPage) (refused int) {
	c.T.Helper()
	expect := func(what string, err error, uri string) {
		if !errors.Is(err, &client.Error{URI: uri}) {
			c.T.Errorf("%s: got %v, want %s", what, err, uri)
		}
		refused++
	}
	const notAuthorized = "wamp.error.not_authorized"
	ctx, cancel := e2e.Context(c.T)
	defer cancel()
	token := bob.lastingToken()
	for node := 1; node <= e2e.DemoNodes; node++ {
		_, err := c.join(node, "globex", token)
		expect("joining the other tenant", err, "wamp.error.authentication_denied")
		session, err := c.join(node, "acme", token)
		if err != nil {
			c.T.Fatal(err)
		}
		for topic, match := range map[string]client.Match{
			"chat.inbox.ann": client.Exact, "chat.inbox.bob%2Esmith": client.Exact, "chat.room.staff": client.Exact,
			"chat.inbox.bob": client.Prefix, "chat.": client.Prefix, "chat.inbox.": client.Wildcard,
		} {
			_, err = session.Subscribe(ctx, topic, &client.SubscribeOptions{Match: match}, func(*client.Event) {})
			expect("subscribing to "+topic, err, notAuthorized)
		}
		for procedure, arg := range map[string]string{
			"chat.ban":                "eve",
			"kleeblatt.user.revoke":   "eve",
			"kleeblatt.presence.list": "chat.room.staff",
		} {
			_, err = session.Call(ctx, procedure, nil, arg)
			expect("calling "+procedure, err, notAuthorized)
		}
		session.Close()
	}
	return refused
}

// checkQuiet checks that the member lists of the common rooms have gone through exactly these
// versions, and that the page has had no error, no gap and no markup in a message.
func (p *chatPage) checkQuiet(want ...string) {
	p.T.Helper()
	var lists map[string][]string
	p.read("probe.lists", &lists)
	for _, room := range []string{"room-general", "room-random"} {
		if !slices.Equal(lists[room], want) {
			p.T.Errorf("%s of %s has listed %q, want %q", room, p, lists[room], want)
		}
	}
	if got := p.eval(`[...probe.errors, ...texts(".notice"), ...document.querySelectorAll(".text *")]`); got != "" {
		p.T.Errorf("%s shows %s", p, got)
	}
}

// checkHistory checks a new tab. It has the whole quiet room, and the last 50 messages of the busy
// one.
func (p *chatPage) checkHistory() {
	p.T.Helper()
	panels := p.panels()
	for _, panel := range []string{"room-general", "room-random", "inbox"} {
		sent := 0
		shown := 0
		for sender, texts := range p.sent[p.key(panel, p.name)] {
			got := panels[panel][sender]
			if len(got) > len(texts) || !slices.Equal(got, texts[len(texts)-len(got):]) {
				p.T.Errorf("the history of %s has %q from %s, want the end of %q", panel, got, sender, texts)
			}
			sent = sent + len(texts)
			shown = shown + len(got)
		}
		if shown < min(sent, 50) {
			p.T.Errorf("the history of %s has %d of %d messages", panel, shown, sent)
		}
	}
}

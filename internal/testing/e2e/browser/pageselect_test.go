//go:build unix

package browser

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

// openAsOperator opens the status page at an address, and enters the full token of e2e.DebugFlags.
func (b *browser) openAsOperator(address string) {
	b.t.Helper()
	b.open("http://" + address + "/")
	b.see(1360, 900, "light")
	b.login(e2e.DebugFull)
}

func (b *browser) goTo(hash string) {
	b.t.Helper()
	b.eval(fmt.Sprintf(`location.hash = %q`, hash))
}

// awaitFigure waits until the details show a positive figure for a term.
func (b *browser) awaitFigure(term string) {
	b.t.Helper()
	b.await(fmt.Sprintf(`[...document.querySelectorAll("#detail dt")].some((dt) =>
		dt.innerText === %q && /[1-9]/.test(dt.nextSibling.innerText))`, term))
}

func loginAs(t *testing.T, n *e2e.Node, user string) *client.Client {
	t.Helper()
	return e2e.DebugLogin(t, n.WS(), user, time.Now().Add(10*time.Minute))
}

// An operator finds the traffic of a topic and a procedure that are in no top list, and of the
// patterns that match them.
func TestPageFindsAnyURIInBrowser(t *testing.T) {
	const busyURIs = 230
	c := e2e.StartCluster(t, 2, e2e.DebugFlags(t)...)
	b := startBrowser(t)

	bob := loginAs(t, c.Nodes[1], "bob")
	for pattern, match := range map[string]wamp.Match{
		"app.":       wamp.Prefix,
		"app..rare":  wamp.Wildcard,
		"app.x.rare": wamp.Prefix,
	} {
		if _, err := bob.Subscribe(t.Context(), pattern, match, func(client.Event) {}); err != nil {
			t.Fatal(err)
		}
	}
	respond := func(context.Context, *client.Invocation) (client.Payload, error) { return client.Payload{}, nil }
	if _, err := bob.Register(t.Context(), "app.", &client.RegisterOptions{Match: wamp.Prefix}, respond); err != nil {
		t.Fatal(err)
	}
	ann := loginAs(t, c.Nodes[0], "ann")
	used := 1 // the busy URIs fill the top lists first
	began := time.Now()
	repeat(t, func() {
		// A slow machine makes the rounds larger, so that the rare URI is still used every few
		// seconds.
		due := int(time.Since(began) / (2 * time.Millisecond))

		var group sync.WaitGroup
		for range min(due-used, 3*busyURIs) {
			uri := fmt.Sprint("app.busy.", used%busyURIs)
			if used%(3*busyURIs) == 0 {
				uri = "app.x.rare"
			}
			used++
			ann.Publish(t.Context(), uri, client.Payload{}, nil)
			group.Go(func() { ann.Call(t.Context(), uri, client.Payload{}, nil) })
		}
		group.Wait()
	})
	b.openAsOperator(c.Nodes[0].Admin)

	for view, rate := range map[string]string{"topics": "Published/s", "procedures": "Calls/s"} {
		b.goTo(view + "?q=X.RARE")
		b.await(`!document.querySelector("#` + view + `-table").innerText.includes("Only the top")`)
		b.await(`[...document.querySelectorAll("#` + view + `-table tbody tr")].some((tr) =>
			tr.cells[0].innerText === "app.x.rare" && /[1-9]/.test(tr.cells[2].innerText))`)
		b.picture("filtered-" + view)

		// The details do not depend on the rows of the table.
		b.goTo(view + "?q=none&select=realm1+app.x.rare")
		b.awaitFigure(rate)

		b.goTo(view + "?q=none&select=realm1+app.+prefix")
		b.awaitText("#detail", "Traffic of all matching URIs")
		b.awaitFigure(rate)
		b.awaitText(`#detail a[href^="#sessions"]`, "bob")
		b.picture("pattern-of-" + view)
	}

	for _, pattern := range []string{"app..rare+wildcard", "app.x.rare+prefix"} {
		b.goTo("topics?q=rare")
		b.click(fmt.Sprintf(`#topics-table a[href$=%q]`, pattern))
		b.awaitText("#detail-title", strings.Replace(pattern, "+", " (", 1))
		b.awaitFigure("Delivered/s")
		b.awaitText(`#detail a[href^="#sessions"]`, "bob")
	}

	b.goTo("explain?realm=realm1&uri=app..rare")
	b.awaitText("#explanation", `on n2 (wildcard subscription to "app..rare")`)

	b.goTo("topics")
	b.awaitText("#topics-table", "Only the top 200")
}

// An operator follows the links from a node to its sessions, and from a topic to its subscribers.
func TestPageLinksToSessionsInBrowser(t *testing.T) {
	const persian, emoji = "علی\u200cرضا", "👩\u200d💻🏴\U000e0067\U000e0062\U000e0077\U000e006c\U000e0073\U000e007f"
	c := e2e.StartCluster(t, 2, e2e.DebugFlags(t)...)
	b := startBrowser(t)
	e2e.Subscribe(t, loginAs(t, c.Nodes[0], "bob"), "app.news")
	for _, user := range []string{"ann1", persian, emoji, "ad\u200cmin", "علی\u202e"} {
		e2e.Subscribe(t, loginAs(t, c.Nodes[1], user), "app.news")
	}
	b.openAsOperator(c.Nodes[0].Admin)

	b.goTo("nodes")
	b.click("#nodes-table tbody a")
	b.await(
		`[...document.querySelectorAll("#sessions-table tbody td:first-child")].map((td) => td.innerText).join() === "bob"`,
	)
	b.awaitText(`#sessions-table [aria-label=Node]`, "All nodes")
	b.picture("sessions-of-a-node")

	b.goTo("topics?select=realm1+app.news")
	b.click("#detail-links a")
	b.awaitText("#explanation", "on n2")
	links := b.eval(`[...document.querySelectorAll("#explanation a")].map((a) => a.innerText)`)
	for _, name := range []string{"bob", "ann1", persian, emoji, `ad\u{200c}min`, `علی\u{202e}`} {
		if !strings.Contains(links, name) {
			t.Errorf("the receivers are %s, want a link to %s", links, name)
		}
	}
	b.picture("receivers")

	b.click("#explanation li:nth-child(2) a")
	b.awaitText("#detail", "n2")

	c.Nodes[1].Signal(syscall.SIGSTOP)
	defer c.Nodes[1].Signal(syscall.SIGCONT)
	b.goTo("explain?realm=realm1&uri=app.news")
	b.awaitText("#explanation", "bob")
}

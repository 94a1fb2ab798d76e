//go:build unix

package browser

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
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

func loginAs(t *testing.T, n *e2e.Node, user string) *client.Client {
	t.Helper()
	return e2e.DebugLogin(t, n.WS(), user, time.Now().Add(10*time.Minute))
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

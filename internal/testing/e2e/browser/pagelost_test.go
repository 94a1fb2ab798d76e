//go:build unix

package browser

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

// A tab that was hidden while its node died reports the real age of its figures.
func TestPageAfterHiddenTabInBrowser(t *testing.T) {
	n := e2e.StartCluster(t, 1).Nodes[0]
	b := startBrowser(t)
	b.open("http://" + n.Admin + "/")
	b.awaitText("#tiles", "n1")
	page := b.session

	b.open("http://" + n.Admin + "/livez")
	b.session = page
	b.await("document.hidden")
	n.Kill()
	b.eval(`((now) => Date.now = () => now() + 10 * 60 * 1000)(Date.now)`)
	b.call("Page.bringToFront", nil, nil)

	b.awaitText("#lost", "No updates from n1 for 10 min")
}

// Behind the manual's nginx, the page reports a dead node in its own words, and its details can
// still be closed.
func TestPageBehindNginxInBrowser(t *testing.T) {
	e2e.NeedProgram(t, "nginx")
	n := e2e.StartCluster(t, 1, e2e.DebugFlags(t)...).Nodes[0]
	b := startBrowser(t)
	location := strings.ReplaceAll(e2e.GuideBlocks(t, "operate/monitoring.md", "", "nginx")[0],
		"127.0.0.1:9090", n.Admin)
	proxy := e2e.StartNginx(t, "server { listen 80; "+location+"}")
	b.openAsOperator(proxy + "/node1")
	b.goTo(fmt.Sprint("sessions?select=", loginAs(t, n, "ann").SessionID()))
	b.awaitText("#detail", "Connected since")

	n.Kill()

	for _, selector := range []string{"#lost", "#missing", "#detail-note"} {
		b.awaitText(selector, "the node is not responding")
	}
	for _, width := range []int{390, 900, 1360} {
		b.see(width, 900, "light")
		b.await(`[document.getElementById("detail-close")].some((button) => {
			const {x, y, width, height} = button.getBoundingClientRect();
			return document.elementFromPoint(x + width / 2, y + height / 2) === button;
		})`)
		b.awaitText("#detail-gaps", "No updates from n1")
	}
	b.picture("behind-nginx")
}

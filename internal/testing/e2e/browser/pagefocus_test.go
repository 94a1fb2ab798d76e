//go:build unix

package browser

import (
	"fmt"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

// press sends Enter or Escape to the focused element.
func (b *browser) press(key string) {
	b.t.Helper()
	event := map[string]any{"type": "keyDown", "key": key, "windowsVirtualKeyCode": 27}
	if key == "Enter" {
		event["windowsVirtualKeyCode"] = 13
		event["text"] = "\r"
	}
	b.call("Input.dispatchKeyEvent", event, nil)
	b.call("Input.dispatchKeyEvent", map[string]any{"type": "keyUp", "key": key}, nil)
}

// pressEnterOn waits until the element can take the focus, and activates it by keyboard.
func (b *browser) pressEnterOn(selector string) {
	b.t.Helper()
	b.await(fmt.Sprintf(`[document.querySelector(%q)].some((e) => (e?.focus(), e === document.activeElement))`,
		selector))
	b.press("Enter")
}

func (b *browser) awaitFocus(selector string) {
	b.t.Helper()
	b.await(fmt.Sprintf(`document.activeElement.matches(%q) && document.activeElement.checkVisibility()`, selector))
}

// The keyboard's focus stays nearby when the element that has it disappears.
func TestPageFocusInBrowser(t *testing.T) {
	const row = "#sessions-table tbody a"
	n := e2e.StartCluster(t, 1, e2e.DebugFlags(t)...).Nodes[0]
	b := startBrowser(t)
	ann := loginAs(t, n, "ann")
	b.open("http://" + n.Admin + "/#sessions")
	b.see(1360, 900, "light")
	enterToken := func(token string) {
		b.awaitText("#login", "Admin token")
		b.eval(fmt.Sprintf(`document.getElementById("token").value = %q`, token))
		b.pressEnterOn("#token")
	}

	enterToken("the wrong token, too")
	b.awaitText("#login", "rejected")
	b.awaitFocus("#token")
	enterToken(e2e.DebugFull)
	b.awaitFocus("#title")

	// The details return the focus to their row, also if a link from elsewhere has opened them.
	b.awaitText(row, "ann")
	b.goTo(fmt.Sprint("sessions?select=", ann.SessionID()))
	b.awaitFocus("#detail")
	b.press("Escape")
	b.awaitFocus(row)
	b.press("Enter")
	b.pressEnterOn("#detail-close")
	b.awaitFocus(row)

	b.press("Enter")
	b.pressEnterOn("#detail-links button")
	b.pressEnterOn("#confirm")
	b.awaitText("#detail-note", "does not exist")
	b.awaitFocus("#detail, #detail *")
	b.pressEnterOn("#result-close")
	b.awaitFocus("#detail, #detail *")
	b.press("Escape")
	b.awaitFocus("main *")

	b.pressEnterOn("#logout")
	b.awaitFocus("main *")
}

// On a phone the details cover the page, so the focus stays in them.
func TestPageFocusStaysInDetailsInBrowser(t *testing.T) {
	n := e2e.StartCluster(t, 1, e2e.DebugFlags(t)...).Nodes[0]
	b := startBrowser(t)
	loginAs(t, n, "ann")
	loginAs(t, n, "bob")
	b.openAsOperator(n.Admin)
	b.goTo("sessions")

	b.pressEnterOn("#sessions-table tbody tr:nth-child(1) a")
	b.awaitFocus("#detail")
	b.pressEnterOn("#sessions-table tbody tr:nth-child(2) a")
	b.awaitFocus("#detail")

	b.see(390, 700, "light")
	b.await(`document.querySelector("main").inert`)
	for range 8 {
		const shift = 8
		b.call("Input.dispatchKeyEvent",
			map[string]any{"type": "keyDown", "key": "Tab", "windowsVirtualKeyCode": 9, "modifiers": shift}, nil)
		b.awaitFocus("#detail *")
	}

	b.press("Escape")
	b.awaitFocus("#sessions-table tbody tr:nth-child(2) a")
}

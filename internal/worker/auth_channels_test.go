package worker

import (
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/session"
)

func TestLargeHeadersShareABudget(t *testing.T) {
	var l loginState
	l.init(&session.Limits{})
	large := strings.Repeat("x", 32<<10)
	small := strings.Repeat("x", maxSmallHeaderBytes)
	fitting := uint32(maxLargeHeaderBytes / len(large))
	for range 2 { // the second round fits only if the first has released everything
		for slot := range fitting + 1 {
			l.channels.add(slot, &auth.Channel{Headers: large})
			if c := l.channels.get(slot); c.HeadersDropped != (slot == fitting) ||
				c.HeadersDropped != (c.Headers == "") {
				t.Fatalf("connection %d has %d bytes of headers; dropped: %v", slot, len(c.Headers), c.HeadersDropped)
			}
		}
		l.channels.add(fitting+1, &auth.Channel{Headers: small})
		if l.channels.get(fitting+1).Headers != small {
			t.Fatal("large headers have displaced small ones")
		}
		l.channels.dropHeaders(0)
		for slot := range fitting + 2 {
			l.removeLogin(slot)
		}
	}
}

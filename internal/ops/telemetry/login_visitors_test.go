package telemetry

import (
	"net/netip"
	"reflect"
	"testing"
	"time"

	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

func TestLoggedOutVisitorsAreNotLoginFailures(t *testing.T) {
	var visited, idle LoginFailures
	now := time.Unix(1000, 0)
	visited.Summarize(now, 0)

	visited.record(netip.MustParseAddr("192.0.2.1"),
		&session.End{Cause: session.EndByRouter, Reason: wamp.ErrRevoked, Text: "not logged in", Untold: true})

	if got := visited.Summarize(now, 0); !reflect.DeepEqual(got, idle.Summarize(now, 0)) {
		t.Errorf("after a visit without a cookie, the logins are %+v, want no failure", got)
	}
}

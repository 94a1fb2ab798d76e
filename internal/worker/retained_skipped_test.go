package worker_test

import (
	"strings"
	"testing"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
)

// joinSkippingFollower returns a follower of "t" that announces x_stored_value, as the clients do.
func joinSkippingFollower(c *routertest.Cluster) *routertest.Client {
	page := c.Connect("page", 0, 0, wamp.JSON, 0)
	c.SendAndSettle(page, `[1,"r",{"roles":{"subscriber":{"features":{"x_stored_value":true}}}}]`)
	c.SendAndSettle(page, `[32,1,{"get_retained":true,"x_corrections":true},"t"]`)
	return page
}

// A step has a value, and the digit of its version.
func TestFollowerIsCorrectedIfItMayHaveSkippedTheStoredValue(t *testing.T) {
	for name, test := range map[string]struct{ steps, want string }{
		"in order":                    {"live11 live22 table11 table22", "1 2"},
		"the higher value is lost":    {"live22 live11 table11", "2 1 1"},
		"the table raises a version":  {"live12 table12 wait live21 table23", "1 2 2"},
		"a retry has a later version": {"live13 table11", "1 1"},
	} {
		t.Run(name, func(t *testing.T) {
			c := routertest.New(t, 1, 1, 0, session.Limits{})
			page := joinSkippingFollower(c)

			for step := range strings.FieldsSeq(test.steps + " wait") {
				f := valueFrame("t", uint64(step[len(step)-2]-'0'))
				version := uint64(step[len(step)-1]-'0') << 20
				switch strings.TrimRight(step, "123") {
				case "live":
					feedLiveValue(c, f, version)
				case "table":
					addRemoteValue(t, c.Nodes[0].Retention, f, version)
				case "wait":
					for range 7 {
						advanceTwoSeconds(c)
					}
				}
			}

			if got := valuesOf(page); got != test.want {
				t.Errorf("got %v, want the values %s", page.Received, test.want)
			}
		})
	}
}

// A device's last status and its testament arrive before the status is stored.
func TestTestamentIsNotOlderThanTheLastStatus(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	page := joinSkippingFollower(c)
	feedLiveValue(c, valueFrame("t", 1), 1<<20)
	status := lastEventOf(t, page)

	testament := valueFrame("t", 2)
	testament.Kind = wire.PublishTestament
	feedLiveValue(c, testament, 0)

	if got := lastEventOf(t, page); got.id != 2 || got.Version != status.Version {
		t.Errorf("the testament is %+v, want the version of %+v", got, status)
	}
}

package node

import (
	"testing"

	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/wamp/codec"
)

// TestRetentionLimitIsLoggedOnce checks that only the first event that exceeds the realm's
// retention limit is logged, with its topic.
func TestRetentionLimitIsLoggedOnce(t *testing.T) {
	t.Parallel()
	n, l := runLogged(t, embedderSettings{}, "--name", "n1", "--limit-retained-events", "1")
	settle(t, n)
	c := join(t, n)
	for _, topic := range []string{"t.one", "t.two", "t.three"} {
		c.send(codec.AppendPublish(nil, ser, c.next(), &codec.PublishOptions{Retain: true}, topic, number(1, 0)))
	}
	eventually(t, "two refused events are counted", func() bool {
		return scrape.Sum(n.Metrics(), `kleeblatt_dropped_total{reason="not_retained"}`) == 2
	}, n)
	if !l.contains("topic=t.two") || l.contains("topic=t.three") {
		t.Errorf("want only t.two in the log:\n%s", l)
	}
}

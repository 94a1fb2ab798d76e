package worker_test

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// TestAuthorizedAllocs checks that rules cause no allocations for recently used URIs, whether
// granted or denied.
func TestAuthorizedAllocs(t *testing.T) {
	for _, s := range routertest.AllSerializers {
		b := routertest.NewBench(t, 1)
		b.JoinRealm("ruled", s, `[32,1,{},"com.open.x"]`)
		callee, _ := b.JoinRealm("ruled", s, `[64,1,{},"com.open.p"]`)
		c, _ := b.JoinRealm("ruled", s)
		granted := routertest.EncodeFromJSON(t, s,
			`[16,1,{"acknowledge":true},"com.open.x",`+routertest.SamplePayloadJSON+`]`)
		denied := routertest.EncodeFromJSON(t, s, `[16,1,{},"com.closed",`+routertest.SamplePayloadJSON+`]`)
		acknowledged := routertest.EncodeFromJSON(t, s,
			`[16,1,{"acknowledge":true},"com.closed",`+routertest.SamplePayloadJSON+`]`)
		refused := routertest.EncodeFromJSON(t, s, `[48,1,{},"com.closed"]`)
		pattern := routertest.EncodeFromJSON(t, s, `[32,1,{"match":"prefix"},""]`)
		b.ExpectEffectKinds(b.FeedMessage(c, granted), session.FxFanout, session.FxSend)
		b.ExpectEffectKinds(b.FeedMessage(c, denied), session.FxLogDenial)
		b.ExpectEffectKinds(b.FeedMessage(c, acknowledged), session.FxLogDenial, session.FxSend)
		b.ExpectEffectKinds(b.FeedMessage(c, refused), session.FxLogDenial, session.FxSend)
		b.ExpectEffectKinds(b.FeedMessage(c, pattern), session.FxLogDenial, session.FxSend)
		for what, m := range map[string][]byte{
			"a granted publish":     granted,
			"one denied in silence": denied,
			"a denied publish":      acknowledged,
			"a denied call":         refused,
			"a denied subscribe":    pattern,
		} {
			b.ExpectNoAllocs(what, func() { b.FeedMessage(c, m) })
		}
		call := routertest.EncodeFromJSON(t, s, `[48,7,{},"com.open.p"]`)
		yields := [256][]byte{}
		n := 0
		for i := range yields {
			yields[i] = routertest.EncodeFromJSON(t, s, fmt.Sprintf(`[70,%d,{}]`, i+1))
		}
		b.ExpectNoAllocs("a granted call", func() {
			b.FeedMessage(c, call)
			b.FeedMessage(callee, yields[n])
			n++
		})
	}
}

// TestVerdictsAreBounded checks that the verdict cache stays bounded and correct when a client uses
// many URIs.
func TestVerdictsAreBounded(t *testing.T) {
	b := routertest.NewBench(t, 1)
	c, _ := b.JoinRealm("ruled", wamp.JSON)
	for i := range worker.MaxVerdicts + 100 {
		b.ExpectEffectKinds(b.FeedMessage(c, fmt.Appendf(nil, `[16,%d,{"acknowledge":true},"com.closed.%d"]`, i+1, i)),
			session.FxLogDenial, session.FxSend)
	}
	long := strings.Repeat("x", worker.MaxVerdictURI)
	b.ExpectEffectKinds(b.FeedMessage(c, []byte(`[16,1,{},"com.closed.`+long+`"]`)), session.FxLogDenial)
	b.ExpectEffectKinds(b.FeedMessage(c, []byte(`[48,2,{},"com.closed.`+long+`"]`)), session.FxLogDenial,
		session.FxSend)
	remembered := b.Worker.CachedURIs()
	if n := len(remembered); n > worker.MaxVerdicts || n < 100 {
		t.Errorf("%d verdicts are remembered, of %d at most", n, worker.MaxVerdicts)
	}
	for _, uri := range remembered {
		if len(uri) > worker.MaxVerdictURI {
			t.Errorf("a URI of %d bytes is remembered", len(uri))
		}
	}
	if got, want := b.Worker.Stats().NotAuthorized,
		[auth.NumActions]uint64{auth.Call: 1, auth.Publish: worker.MaxVerdicts + 101}; got != want {
		t.Errorf("counted %v, want %v", got, want)
	}
	if n := b.Worker.Stats().Published; n != 0 {
		t.Errorf("%d denied publications were counted as published", n)
	}
}

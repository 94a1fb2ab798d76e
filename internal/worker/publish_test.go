package worker_test

import (
	"testing"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
)

// A forwarded event includes the publisher's identity only if it is disclosed to the receivers.
func TestFrameNamesPublisherOnlyIfDisclosed(t *testing.T) {
	b := routertest.NewBench(t, 1)
	pub, _ := b.Join(wamp.MsgPack)
	if _, err := b.Tables.RemoteAdd(1, "n", string(wire.AppendInterest(nil, "r", wamp.Exact, "a.b")), nil); err != nil {
		t.Fatal(err)
	}
	b.Tables.Commit()
	for options, disclosed := range map[string]bool{`{}`: false, `{"disclose_me":true}`: true} {
		fx := b.FeedMessage(pub, routertest.EncodeFromJSON(t, wamp.MsgPack, `[16,1,`+options+`,"a.b"]`))
		b.ExpectEffectKinds(fx, session.FxForward)
		var f wire.Frame
		if err := f.Parse(fx[0].Bytes); err != nil || f.From.Session == 0 {
			t.Fatalf("%s: %v, from session %d", options, err, f.From.Session)
		}
		if got := len(f.From.AuthID) > 0 && len(f.From.AuthRole) > 0; got != disclosed {
			t.Errorf("%s: authid %q and authrole %q travel", options, f.From.AuthID, f.From.AuthRole)
		}
	}
}

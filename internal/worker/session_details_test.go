package worker_test

import (
	"strconv"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// Programs written for Crossbar find a client's authextra in its session details, on every node.
// labgrid's coordinator identifies its exporters that way.
func TestSessionDetailsLikeCrossbar(t *testing.T) {
	for _, kind := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		sessionDetailsLikeCrossbar(t, kind)
	}
}

func sessionDetailsLikeCrossbar(t *testing.T, kind wamp.Serializer) {
	c := routertest.New(t, 2, 1, 0, session.Limits{})
	watcher := c.Connect("watcher", 1, 0, wamp.JSON, 0)
	c.SendAndSettle(watcher, `[1,"like",`+routertest.CancelAndProgressFeatures+`]`,
		`[32,1,{},"wamp.session.on_join"]`, `[32,2,{},"wamp.session.on_leave"]`)
	watcher.Received = nil
	exporter := c.Connect("exporter", 0, 0, kind, 0)
	w := c.Nodes[0].Workers[0]
	w.SetChannel(exporter.ID, &auth.Channel{Peer: "tcp4:192.0.2.7:4711", Type: "tcp", Framing: "websocket"})
	c.SendAndSettle(
		exporter,
		`[1,"like",{"roles":{"caller":{}},"authextra":{"authid":"exporter/lab1","access_token":"t0k","pin":1234,"rate":-1.5,"shipping":"sea",`+
			`"api_key":"k","auth":"Bearer x","cfg":{"password":"p"},"none":{},"site":{"room":7}}}]`,
	)
	id := strconv.FormatUint(w.SessionOf(exporter.ID), 10)
	want := []string{
		`"authextra":{"authid":"exporter/lab1","rate":-1.5,"shipping":"sea","none":{},"site":{"room":7}}`,
		`"peer":"tcp4:192.0.2.7:4711"`, `"channel_serializer":"` + kind.String() + `"`,
		`"http_headers_received":null`,
	}
	check := func(what string, out []string) {
		t.Helper()
		if len(out) != 1 {
			t.Fatalf("%s: received %q, want exactly one message", what, out)
		}
		for _, part := range want {
			if !strings.Contains(out[0], part) {
				t.Errorf("%s lacks %s: %s", what, part, out[0])
			}
		}
	}
	check("on_join", watcher.Received)
	watcher.Received = nil
	c.SendAndSettle(watcher, `[48,3,{},"wamp.session.get",[`+id+`]]`)
	check("wamp.session.get", watcher.Received)
	c.SendAndSettle(watcher, `[64,4,{},"org.labgrid.coordinator.attach"]`)
	watcher.Received = nil
	c.SendAndSettle(exporter, `[48,1,{},"org.labgrid.coordinator.attach"]`)
	if len(watcher.Received) != 1 || !strings.Contains(watcher.Received[0], `"caller":`+id) {
		t.Errorf("the caller was not disclosed to the callee: %q", watcher.Received)
	}
	c.SendAndSettle(watcher, `[70,1,{}]`)
	watcher.Received = nil
	c.SendAndSettle(exporter, `[6,{},"wamp.close.close_realm"]`)
	if len(watcher.Received) != 1 || !strings.HasSuffix(watcher.Received[0], `,[`+id+`]]`) {
		t.Errorf("on_leave is %q, and not the session id alone", watcher.Received)
	}
	c.DisconnectAll()
	c.ExpectNoStateLeft()
}

// Every node stores a client's public authextra, so it is bounded, and entries that do not fit are
// omitted.
func TestPublicAuthExtraIsBounded(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	w := c.Nodes[0].Workers[0]
	public := w.PublicExtra(wamp.JSON, []byte(`{"long":"`+strings.Repeat("x", 2000)+`","authid":"a"}`))
	if len(public) > worker.MaxShownExtra || !strings.Contains(string(public), "authid") {
		t.Errorf("%d bytes are shown: %q", len(public), public)
	}
}

package worker_test

import (
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// An authenticator receives the client's certificate and assigns its identity (AUT-06).
func TestAUT_06_TheCertificateIsForwarded(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	z := c.Connect("z", 0, 0, wamp.JSON, 0)
	c.SendAndSettle(z, `[1,"ruled",`+routertest.CancelAndProgressFeatures+`]`, `[64,1,{},"com.auth.who"]`)
	z.Received = nil
	a := c.Connect("a", 0, 0, wamp.JSON, 0)
	print := strings.Repeat("ab", 32)
	c.Nodes[0].Workers[0].SetChannel(a.ID, &auth.Channel{Certificate: print})
	c.SendAndSettle(a, `[1,"dyn",{"roles":{"caller":{}},"authmethods":["tls"]}]`)
	if len(z.Received) != 1 || !strings.Contains(z.Received[0], `"transport":{"auth":{"certificate":"`+print+`"}}`) {
		t.Fatalf("the authenticator received %q", z.Received)
	}
	c.SendAndSettle(z, `[70,1,{},[{"role":"guest","authid":"box"}]]`)
	if len(a.Received) == 0 || !strings.Contains(a.Received[len(a.Received)-1],
		`"authid":"box","authrole":"guest","authmethod":"tls","authprovider":"dynamic"`) {
		t.Errorf("the client got %q", a.Received)
	}
}

// An authenticator receives the client's authextra, with arbitrary values, and its transport
// details.
func TestAuthenticatorGetsAuthExtraAndTransport(t *testing.T) {
	for _, method := range []string{"ticket", "anonymous"} {
		c := routertest.New(t, 1, 1, 0, session.Limits{})
		z := c.Connect("z", 0, 0, wamp.JSON, 0)
		c.SendAndSettle(z, `[1,"ruled",`+routertest.CancelAndProgressFeatures+`]`, `[64,1,{},"com.auth.who"]`)
		z.Received = nil
		a := c.Connect("a", 0, 0, wamp.JSON, 0)
		c.Nodes[0].Workers[0].SetChannel(a.ID,
			&auth.Channel{Peer: "tcp4:203.0.113.7:4711", Type: "tls", Framing: "websocket", Secure: true})
		c.SendAndSettle(a, `[1,"dyn",{"roles":{"caller":{}},"authid":"anna","authmethods":["`+method+`"],`+
			`"authextra":{"device":"abc-123","tags":["x",-1.5,null],"tenant":{"id":7}}}]`)
		if method == "ticket" {
			c.SendAndSettle(a, `[5,"t0k",{}]`)
		}
		if len(z.Received) != 1 {
			t.Fatalf("%s: the authenticator received %q", method, z.Received)
		}
		for _, want := range []string{
			`"authextra":{"device":"abc-123","tags":["x",-1.5,null],"tenant":{"id":7}}`,
			`"transport":{"peer":"tcp4:203.0.113.7:4711","channel_type":"tls","channel_framing":"websocket","channel_serializer":"json","is_secure":true}`,
		} {
			if !strings.Contains(z.Received[0], want) {
				t.Errorf("%s: want %s in the authenticator's invocation %s", method, want, z.Received[0])
			}
		}
	}
}

// authextra is stored during the challenge, so its size is limited. The ABORT names the limit.
func TestOversizedAuthExtraIsRefused(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	a := c.Connect("a", 0, 0, wamp.JSON, 0)
	c.SendAndSettle(a,
		`[1,"dyn",{"roles":{"caller":{}},"authid":"anna","authmethods":["ticket"],"authextra":{"photo":"`+
			strings.Repeat("x", worker.MaxGivenExtra)+`"}}]`)
	if len(a.Received) == 0 || !strings.Contains(a.Received[0], wamp.ErrAuthenticationFailed) ||
		!strings.Contains(a.Received[0], "16 KiB") {
		t.Errorf("the client got %q", a.Received)
	}
}

// An unusable authenticator response is logged once, not for every client.
func TestUnusableAuthenticatorResponseIsLoggedOnce(t *testing.T) {
	for _, answer := range []string{`{"role":5}`, `[]`, `null`, `{}`} {
		c := routertest.New(t, 1, 1, 0, session.Limits{})
		z := c.Connect("z", 0, 0, wamp.JSON, 0)
		c.SendAndSettle(z, `[1,"ruled",`+routertest.CancelAndProgressFeatures+`]`, `[64,1,{},"com.auth.who"]`)
		w := c.Nodes[0].Workers[0]
		for i := range 2 {
			a := c.Connect("a", 0, 0, wamp.JSON, 0)
			c.SendAndSettle(a,
				`[1,"dyn",{"roles":{"caller":{}},"authid":"anna","authmethods":["ticket"]}]`, `[5,"t0k",{}]`)
			var logged []string
			for _, e := range w.Step(&worker.Input{
				Kind:  worker.InMessage,
				Now:   c.Now,
				Conn:  z.ID,
				Bytes: []byte(`[70,` + string('1'+byte(i)) + `,{},[` + answer + `]]`),
			}, nil) {
				if e.Kind == session.FxLog {
					logged = append(logged, e.Text)
				}
			}
			if (i == 0 && (len(logged) != 1 || !strings.Contains(logged[0], "com.auth.who") ||
				!strings.Contains(logged[0], "a role"))) || (i > 0 && len(logged) > 0) {
				t.Errorf("%s, client %d: the log has %q", answer, i, logged)
			}
		}
	}
}

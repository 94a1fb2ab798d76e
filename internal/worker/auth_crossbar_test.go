package worker_test

import (
	"runtime"
	"strings"
	"testing"
	"unsafe"
	"weak"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
)

// crossbarAuthenticator returns a cluster whose realm shop is like Crossbar, and the session of its
// authenticator.
func crossbarAuthenticator(t *testing.T) (*routertest.Cluster, *routertest.Client) {
	t.Helper()
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	settings, err := auth.NewRealm(auth.RealmConfig{
		Name: "shop", LikeCrossbar: true, Users: []auth.User{{AuthID: "service", Role: "backend", Ticket: "t"}},
		Authenticators: []*auth.Authenticator{{Procedure: "who", Methods: []string{auth.MethodTicket}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	c.Nodes[0].Realms.Reload([]route.RealmConfig{
		{Name: "shop", LikeCrossbar: true, Auth: settings}, {Name: "plain", Auth: settings},
	}, nil, nil)
	service := c.Connect("service", 0, 0, wamp.JSON, 0)
	c.SendAndSettle(service, ticketHello("shop", "service"), `[5,"t",{}]`, `[64,1,{},"who"]`)
	service.Received = nil
	return c, service
}

func ticketHello(realm, authID string) string {
	return `[1,"` + realm + `",{"roles":{"caller":{},"callee":{}},"authmethods":["ticket"],"authid":"` + authID + `"}]`
}

func TestHeadersAreFreedWhenTheLoginEnds(t *testing.T) {
	const ticket = `[5,"anns",{}]`
	for name, x := range map[string]struct {
		messages []string
		result   string
	}{
		"WELCOME":                      {[]string{ticketHello("shop", "ann"), ticket}, `[70,1,{},["member"]]`},
		"refusal":                      {[]string{ticketHello("shop", "ann"), ticket}, `[8,68,1,{},"no"]`},
		"ABORT":                        {[]string{ticketHello("shop", "ann"), `[3,{},"bye"]`}, ""},
		"a challenge in another realm": {[]string{ticketHello("plain", "ann")}, ""},
	} {
		c, service := crossbarAuthenticator(t)
		client := c.Connect("client", 0, 0, wamp.JSON, 0)
		headers := "Cookie: " + strings.Repeat("x", 1000)
		stored := weak.Make(unsafe.StringData(headers))
		c.Nodes[0].Workers[0].SetChannel(client.ID, &auth.Channel{Headers: headers})
		c.SendAndSettle(client, x.messages...)
		if x.result != "" {
			c.SendAndSettle(service, x.result)
		}
		runtime.GC()
		if stored.Value() != nil {
			t.Errorf("after %s, the worker still has the headers. The client got %q", name, client.Received)
		}
		runtime.KeepAlive(c)
	}
}

// An authenticator must not decide without headers that the client has sent.
func TestLoginFailsIfItsHeadersWereDropped(t *testing.T) {
	c, service := crossbarAuthenticator(t)
	client := c.Connect("client", 0, 0, wamp.JSON, 0)
	c.Nodes[0].Workers[0].SetChannel(client.ID, &auth.Channel{HeadersDropped: true})
	c.SendAndSettle(client, ticketHello("shop", "ann"), `[5,"anns",{}]`)
	if len(service.Received) > 0 || !strings.Contains(strings.Join(client.Received, ""), wamp.ErrUnavailable) {
		t.Errorf("the authenticator got %q, and the client %q", service.Received, client.Received)
	}
}

func TestExtraInEverySerializer(t *testing.T) {
	for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		for limit, want := range map[int]string{
			0:   `"authextra":{"rooms":["red",-1.5],"text":"xxx`,
			512: wamp.ErrPayloadSizeExceeded,
		} {
			c, service := crossbarAuthenticator(t)
			client := c.Connect("client", 0, 0, s, limit)
			c.SendAndSettle(client, ticketHello("shop", "ann"), `[5,"anns",{}]`)
			c.SendAndSettle(service, `[70,1,{},[{"role":"member", "extra": { "rooms" : ["red",-1.5], "text":"`+
				strings.Repeat("x", 500)+`"}}]]`)
			if got := strings.Join(client.Received, ""); !strings.Contains(got, want) {
				t.Errorf("%v with the limit %d: %s", s, limit, got)
			}
		}
	}
}

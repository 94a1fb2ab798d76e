package limits

import (
	"bufio"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file has the requests of the tenant that does not abuse anything.

// startBackend registers the procedures of an ordinary application. The first callee of
// app.rerouted is always unavailable.
func startBackend(u *tenantUser) {
	busy := u.login()
	backend := u.login()
	busy.Must(`[64,%d,{"invoke":"first"},"app.rerouted"]`)
	backend.Must(`[64,%d,{"invoke":"first"},"app.rerouted"]`)
	backend.Must(`[64,%d,{},"app.echo"]`)
	backend.Must(`[64,%d,{},"app.authorize"]`)
	go serveAll(busy, `[8,68,%d,{},"wamp.error.unavailable"]`)
	go serveAll(backend, `[70,%d,{},[true]]`)
}

// serveAll responds to the last chunk of every invocation, until the connection ends.
func serveAll(p *e2e.RawPeer, format string) {
	for {
		m, err := p.Next()
		if err != nil {
			return
		}
		if !strings.Contains(string(m.Dict), `"progress":true`) {
			response := fmt.Appendf(nil, format, m.Request)
			p.Raw(e2e.RawFrame(nil, len(response), response))
		}
	}
}

// checkOrdinaryRequests does what the clients of an ordinary application do.
func (u *tenantUser) checkOrdinaryRequests(round int) {
	u.t.Helper()
	defer u.closeFrom(len(u.conns))
	c := u.login()
	name := fmt.Sprint("r", round)
	must := func(format string) *codec.Message {
		u.t.Helper()
		return c.Must(strings.ReplaceAll(format, "NAME", name))
	}
	must(`[32,%d,{"x_keep":true},"app.room.NAME"]`)
	must(`[32,%d,{"x_presence":{"status":"online"}},"app.room.NAME"]`)
	must(`[32,%d,{"x_newest":100,"x_barrier":100},"app.price.NAME"]`)
	must(`[32,%d,{},"authorized.NAME"]`)
	must(`[64,%d,{},"app.procedure.NAME"]`)
	must(`[48,%d,{},"wamp.session.add_testament",["app.status",["offline"],{}]]`)
	must(`[48,%d,{},"app.echo",["` + strings.Repeat("x", 200<<10) + `"]]`)
	must(`[16,%d,{"acknowledge":true,"x_retain_required":true},"app.state.NAME",["` + strings.Repeat("x", 10<<10) +
		`"]]`)
	must(`[48,%d,{},"kleeblatt.retained.clear",["app.state.NAME"]]`)
	must(`[48,%d,{},"wamp.session.list"]`)
	must(`[16,%d,{"acknowledge":true},"app.chat.general",["NAME"]]`)
	room := must(`[32,%d,{},"app.chat.general"]`).ID
	history := must(`[48,%d,{},"wamp.subscription.get_events",[` + fmt.Sprint(room) + `]]`)
	if !strings.Contains(string(history.Payload.Raw), `["r0"]`) {
		u.t.Errorf("the history has lost its first event: %.300s", history.Payload.Raw)
	}
	for _, request := range [][3]string{
		{"POST", "/publish", `{"topic":"app.news"}`}, {"POST", "/call", `{"procedure":"app.echo"}`},
		{"GET", "/subscribe?topic=app.news", ""},
	} {
		if status, text := u.http(request[0], request[1], request[2]); status != http.StatusOK {
			u.t.Errorf("the ordinary request to %s returned %d %q, want 200", request[1], status, text)
		}
	}
	if _, refusal := u.openLongPoll(); refusal != "" {
		u.t.Errorf("long polling: %s", refusal)
	}
}

// loginCompressed opens a WebSocket session with permessage-deflate. Read it with skip.
func (u *tenantUser) loginCompressed() *e2e.RawPeer {
	u.t.Helper()
	conn := u.dial()
	c := &e2e.RawPeer{
		T:          u.t,
		Name:       u.name,
		Conn:       conn,
		In:         bufio.NewReader(conn),
		WebSocket:  true,
		Serializer: wamp.JSON,
	}
	io.WriteString(
		conn,
		"GET /ws HTTP/1.1\r\nHost: 127.0.0.1\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"+
			"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: wamp.2.json\r\nSec-WebSocket-Extensions: permessage-deflate\r\n\r\n",
	)
	response, err := http.ReadResponse(c.In, nil)
	if err != nil || response.StatusCode != http.StatusSwitchingProtocols {
		u.t.Fatalf("%s cannot connect: %v, %v", u.name, response, err)
	}
	for _, msg := range []string{u.hello(), fmt.Sprintf(`[5,%q,{}]`, u.token())} {
		c.Send([]byte(msg))
		c.Skip()
	}
	return c
}

// repeatedEventSizes returns the sizes on the wire of two events with the same random payload, in a
// new compressed session.
func (u *tenantUser) repeatedEventSizes() (first, second int) {
	c := u.loginCompressed()
	topic := "app.compressed." + rand.Text()
	text := ""
	for len(text) < 2000 {
		text += rand.Text()
	}
	c.Send(fmt.Appendf(nil, `[32,1,{},%q]`, topic))
	c.Skip()
	receive := func(request int) int {
		c.Send(fmt.Appendf(nil, `[16,%d,{"exclude_me":false},%q,[%q]]`, request, topic, text))
		return c.Skip()
	}
	return receive(2), receive(3)
}

// compressesWithContext reports whether a new session gets a compressor of its own.
func (u *tenantUser) compressesWithContext() bool {
	first, second := u.repeatedEventSizes()
	return second < first/4
}

func (u *tenantUser) checkCompression() {
	if !u.compressesWithContext() {
		u.t.Errorf("%s is compressed without context", u.name)
	}
}

// checkStoredCalls makes a call that is rerouted, and a progressive one.
func (u *tenantUser) checkStoredCalls() {
	c := u.login()
	c.Must(`[48,%d,{},"app.rerouted",["` + filler(200<<10) + `"]]`)
	c.Send(fmt.Appendf(nil, `[48,%d,{"progress":true},"app.echo",["first"]]`, c.LastID+1))
	c.Must(`[48,%d,{},"app.echo",["last"]]`)
}

func (u *tenantUser) checkRevocation() {
	u.login().Must(`[48,%d,{},"kleeblatt.token.revoke",["` + rand.Text() + `"]]`)
}

func (u *tenantUser) checkHistoryClear() {
	c := u.login()
	c.Must(`[16,%d,{"acknowledge":true},"app.chat.private",["secret"]]`)
	c.Must(`[48,%d,{},"kleeblatt.history.clear",["app.chat.private"]]`)
}

// checkRecovery disconnects from a kept subscription, and gets the event that was published
// meanwhile.
func (u *tenantUser) checkRecovery() {
	resume := func(position string) (c *e2e.RawPeer, received string) {
		c = u.login()
		c.Must(`[32,%d,{},"kleeblatt.session.on_position"]`)
		id := c.Must(`[32,%d,{},"app.recovered"]`).ID
		c.Send(fmt.Appendf(nil, `[48,3,{},"kleeblatt.session.resume",[%s,[],[%d]]]`, position, id))
		for {
			m, err := c.Next()
			if err != nil || m.Type == wamp.Error {
				u.t.Fatalf("%s cannot resume: %+v, %v", u.name, m, err)
			}
			received += string(m.Payload.Raw)
			if m.Type == wamp.Result {
				return c, received
			}
		}
	}
	c, received := resume("null")
	c.Conn.Close()
	u.login().Must(`[16,%d,{"acknowledge":true},"app.recovered",["missed"]]`)
	_, received = resume(regexp.MustCompile(`"[^"]+"`).FindString(received))
	if !strings.Contains(received, `["missed"]`) {
		u.t.Errorf("%s has not recovered the event: %s", u.name, received)
	}
}

// uncheckedTestaments returns how many checks after a retained testament the node has skipped.
func uncheckedTestaments(p *e2e.Node) float64 {
	return p.Metric("kleeblatt_dropped_total", "testament_unchecked")
}

// checkRetainedTestament ends a session that has one, and expects that the node delivers it and
// checks its topic.
func (u *tenantUser) checkRetainedTestament() {
	dashboard := u.login()
	device := u.login()
	skipped := uncheckedTestaments(u.node)
	dashboard.Must(`[32,%d,{},"app.device"]`)
	device.Must(
		`[48,%d,{},"wamp.session.add_testament",["app.device",["offline"],{}],{"publish_options":{"retain":true}}]`,
	)
	device.Conn.Close()
	dashboard.Expect(wamp.Event)
	if uncheckedTestaments(u.node) != skipped {
		u.t.Errorf("the testament of %s is not checked", u.name)
	}
}

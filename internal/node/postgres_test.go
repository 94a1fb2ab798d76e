//go:build !slim

package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/web/pipe"
	"kleeblatt/transport"
)

func TestNoClientLogsInAsThePostgresRelay(t *testing.T) {
	t.Parallel()
	const secret = "a secret of at least thirty-two bytes"
	text := fmt.Sprintf(
		"unlisted_roles: allow\njwt: {secret: %s, role: backend}\npostgres: {url: 'postgres://app@%s/down'}",
		secret, ports.Address(t))
	n := runCluster(t, 1, "--config", configFile(t, text))[0]
	token := func(user string) string {
		return certs.Token(secret, fmt.Sprintf(`{"sub":%q,"exp":%d}`, user, time.Now().Add(time.Minute).Unix()))
	}
	ticketSession(t, n, "realm1", "", token("ann"))
	for _, ticket := range []string{"", token(auth.RelayAuthID)} {
		c := dial(t, n)
		c.send(codec.AppendHello(nil, ser, "realm1",
			&codec.HelloDetails{Roles: allRoles, AuthID: auth.RelayAuthID, AuthMethods: []string{auth.MethodTicket}}))
		c.expect(wamp.Challenge)
		c.send(codec.AppendAuthenticate(nil, ser, ticket, nil))
		c.expect(wamp.Abort)
	}
}

func TestRelayPublicationsStopAtARefusal(t *testing.T) {
	t.Parallel()
	n := runCluster(t, 1, "--realm", "realm1,strict")[0]
	for listener, afterRefusal := range map[string]string{auth.RelayListener: wamp.ErrRelaySkipped, "": "[17,"} {
		raw, err := n.server.PipeFor(transport.Client{Listener: listener})
		if err != nil {
			t.Fatal(err)
		}
		c, err := pipe.Open(raw, wamp.JSON)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for _, step := range [][2]string{
			{`[1,"realm1",{"roles":{"publisher":{},"caller":{}},"authrole":"anonymous"}]`, "[2,"},
			{`[16,1,{"acknowledge":true,"x_once":["s",1],"x_first":true},"a"]`, "[17,"},
			{`[16,2,{"acknowledge":true,"x_once":["s",2]},"not a topic"]`, wamp.ErrInvalidURI},
			{`[16,3,{"acknowledge":true,"x_once":["s",3]},"a"]`, afterRefusal},
			{`[16,4,{"acknowledge":true,"x_once":["s",4]},"a"]`, afterRefusal},
			{`[16,5,{"acknowledge":true,"x_once":["s",3],"x_first":true},"a"]`, "[17,"},
			{`[16,6,{"acknowledge":true,"x_once":["s",4]},"a"]`, "[17,"},
		} {
			c.Write(nil, []byte(step[0]))
			c.NextMessageSize()
			if got, err := c.ReadMessage(); !strings.Contains(string(got), step[1]) {
				t.Fatalf("listener %q, %s: got %s (%v), want %s", listener, step[0], got, err, step[1])
			}
		}
	}
}

func TestMistakesInThePostgresSetting(t *testing.T) {
	const url = "'postgres://app:hunter2@db.example/shop'"
	for text, want := range map[string]string{
		"postgres: " + url: "postgres: {url:",
		"postgres: {}":     "postgres: {url:",
		"postgres: {url: 'mysql://app:hunter2@db.example'}": "postgres.url is not valid",
		"postgres: {url: " + url +
			", realm: shop}": "does not serve realm shop",
		"postgres: {url: " + url + ", poll_interval: 0}": "poll_interval",
		"postgres: {url: " + url +
			"}\nroles: {anonymous: []}": "role backend is not listed",
		"postgres: {url: " + url +
			"}\nunlisted_roles: refuse": "role backend is not listed",
		"postgres: {url: " + url + "}\nroles: {backend: [], anonymous: []}": "allow: publish}",
		"postgres: {url: " + url +
			"}": "{uri: kleeblatt.user.recheck, allow: call}",
		"users: [{authid: kleeblatt.postgres, role: backend, ticket: a-long-ticket-for-this-user}]": "is reserved",
	} {
		cfg, err := config.Parse([]string{"--config", configFile(t, text)})
		if err == nil {
			_, err = Check(&cfg)
		}
		if got := fmt.Sprint(err, cfg.Warnings); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

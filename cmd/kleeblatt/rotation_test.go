//go:build unix && !slim

package main

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/e2e"
)

// derivedKey returns the credential that kleeblatt user generates with a fixed salt.
func derivedKey(t *testing.T, method string, password auth.Secret) string {
	entry, _, err := config.GenerateUserEntry("ann", "r", method, "c2FsdHNhbHQ=", password)
	if err != nil {
		t.Fatal(err)
	}
	_, credential, _ := strings.Cut(entry, method+": ")
	return strings.TrimSpace(credential)
}

func TestPasswordIsRotatedWithoutALockout(t *testing.T) {
	n := startReloadable(t, "n1")[0]
	setCredential := func(t *testing.T, credential string) {
		n.write(t, "users: [{authid: ann, role: r, "+credential+"}]\nroles: {r: []}\n")
		does(t, "reload")
	}

	const scramCost = "salt: c2FsdHNhbHQ=, iterations: 100000"
	oldScram, newScram := derivedKey(t, "scram", "old"), derivedKey(t, "scram", "new")
	oldCRA, newCRA := derivedKey(t, "wampcra", "old"), derivedKey(t, "wampcra", "new")
	for name, c := range map[string]struct{ method, before, during, after string }{
		"ticket":          {auth.MethodTicket, "old", "[new, old]", "new"},
		"wampcra":         {auth.MethodCRA, "old", "[new, old]", "new"},
		"salted wampcra":  {auth.MethodCRA, "{secret: old, salt: s}", "{secret: [new, old], salt: s}", "{secret: new, salt: s}"},
		"derived wampcra": {auth.MethodCRA, oldCRA, "[" + newCRA + ", " + oldCRA + "]", newCRA},
		"scram":           {auth.MethodScram, "old", "[new, old]", "new"},
		"autobahn scram":  {auth.MethodScramShort, "old", "[new, old]", "new"},
		"derived scram":   {auth.MethodScram, oldScram, "[" + newScram + ", " + oldScram + "]", newScram},
		"mixed scram":     {auth.MethodScramShort, oldScram, "[{password: new, " + scramCost + "}, " + oldScram + "]", newScram},
	} {
		t.Run(name, func(t *testing.T) {
			key := strings.TrimPrefix(c.method, "wamp-") + ": "
			logIn := func(secret auth.Secret, agent string) (*client.Client, error) {
				session, err := client.Dial(t.Context(), client.Config{
					URLs: n.URLs(), Realm: "realm1", Agent: agent, NoReconnect: true,
					Credentials: &auth.Credentials{Method: c.method, AuthID: "ann", Secret: secret},
				})
				if err == nil {
					t.Cleanup(func() { session.Close() })
				}
				return session, err
			}

			setCredential(t, key+c.before)
			if _, err := logIn("old", "before"); err != nil {
				t.Fatalf("log in before the rotation: %v", err)
			}

			setCredential(t, key+c.during)
			for secret, agent := range map[auth.Secret]string{"old": "outdated", "new": "deployed"} {
				if _, err := logIn(secret, agent); err != nil {
					t.Fatalf("log in as the %s program during the rotation: %v", agent, err)
				}
			}
			if _, err := logIn("wrong", "stranger"); err == nil {
				t.Error("a third secret logs in")
			}

			out := does(t, "sessions", "old-secret")
			if !strings.Contains(out, "before  old-secret") || !strings.Contains(out, "outdated  old-secret") ||
				strings.Contains(out, "deployed") {
				t.Errorf("sessions old-secret prints\n%s\nwant the programs before and outdated", out)
			}

			setCredential(t, key+c.after)
			if _, err := logIn("old", "late"); err == nil {
				t.Error("the old secret logs in after the rotation")
			}
		})
	}

	if log := n.log.String(); !strings.Contains(log, "old secret") || !strings.Contains(log, "outdated") {
		t.Errorf("the log does not name the program with the old secret:\n%s", log)
	}
}

func TestOperatorSeesTheAgentAsText(t *testing.T) {
	sockets(t)
	n := operated(t, "n1")
	for agent, want := range map[string]string{
		"orders/2.0":              "orders/2.0",
		"a\x1b[2J\nb":             `a\x1b[2J\nb`,
		strings.Repeat("€", 1000): strings.Repeat("€", 21) + "…",
	} {
		c := e2e.Connect(t, client.Config{Agent: agent, NoReconnect: true}, n.URLs()[0])
		id := strconv.FormatUint(c.SessionID(), 10)

		if out := does(t, "sessions", id); !strings.Contains(out, want) || strings.Contains(out, "\x1b") {
			t.Errorf("sessions prints\n%s\nwant the agent %s", out, want)
		}
		if out := does(t, "top", "--once", "--view", "sessions"); !strings.Contains(out, fmt.Sprintf("[%.1s", want)) ||
			strings.Contains(out, "\x1b") {
			t.Errorf("top prints\n%s\nwant the agent %s", out, want)
		}
	}

	if out := does(t, "sessions", "ORDERS"); strings.Count(out, "\n") != 2 {
		t.Errorf("the search for an agent prints\n%s\nwant one session", out)
	}
}

package main

import (
	"context"
	"testing"
	"time"

	"kleeblatt/gossip/node"
	"kleeblatt/transport/client"
)

// A user who changes their password is revoked, and gets a new token within the same second.
func TestTokenIsValidRightAfterARevocation(t *testing.T) {
	t.Setenv("CHAT_SECRET", "a secret of at least thirty-two bytes")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	n, err := node.Start(ctx, node.Config{File: "node.yaml", Listen: []string{"off"}, Admin: "off", Gossip: "off"})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()

	logIn := func(name, role string) *client.Client {
		t.Helper()
		login := client.Token(func(context.Context) (string, error) { return sign(user{"acme", name}, role) })
		c, err := client.Dial(ctx, nil, &client.Options{Connect: n.Dial, Realm: "tenant.acme", Login: login})
		if err != nil {
			t.Fatalf("logging in as %s: %v", name, err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}

	if _, err := logIn("backend", "backend").Call(ctx, "kleeblatt.user.revoke", nil, "ann"); err != nil {
		t.Fatal(err)
	}
	<-time.After(2 * time.Millisecond) // a revocation also covers the tokens of its own millisecond

	logIn("ann", "member")
}

package main

import (
	"context"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// askWith is like ask, with input on stdin.
func askWith(t *testing.T, input string, words ...string) (status int, out, complaints string) {
	t.Helper()
	var o, e strings.Builder
	status = run(t.Context(), words, stdio{strings.NewReader(input), &o, &e})
	return status, o.String(), e.String()
}

// TestUserLogsIn checks that a node accepts each entry that the user command prints, and that the
// password or private key then logs in. Only ticket entries contain the password.
func TestUserLogsIn(t *testing.T) {
	const password = `pass "word" #1`
	file := "users:\n"
	secrets := map[string]auth.Secret{}
	for _, method := range config.NewUserMethods {
		status, entry, stderr := askWith(t, password+"\r\n", "user", "joe: "+method, "--authmethod", method,
			"--role", "backend")
		if status != exitOK || strings.Contains(entry, "#1") != (method == auth.MethodTicket) {
			t.Fatalf("user with %s exited with %d and stderr %q, want success and the password only in a ticket:\n%s",
				method, status, stderr, entry)
		}
		file += entry
		secrets[method] = password
		if method == auth.MethodCryptosign {
			_, key, _ := strings.Cut(strings.TrimSpace(stderr), "client): ")
			secrets[method] = auth.Secret(key)
			if key == "" || strings.Contains(entry, key) {
				t.Fatalf("the private key is missing from stderr, or is in the entry: %q\n%s", stderr, entry)
			}
		} else if stderr != "" {
			t.Errorf("%s: unexpected stderr %q", method, stderr)
		}
	}
	n := nodetest.Start(t, "--config", testutil.TempFile(t, "node.yaml", file),
		"--listen", "ws://127.0.0.1:0/ws", "--gossip", "off", "--admin", "off", "--workers", "1")
	for method, secret := range secrets {
		for _, right := range testutil.Workload([]bool{true, false}, []bool{true}) {
			if !right {
				secret = auth.Secret(strings.Repeat("0", len(secret)))
			}
			ctx, cancel := context.WithTimeout(t.Context(), e2e.Patience)
			c, err := client.Dial(ctx, client.Config{
				URLs:        n.URLs(),
				NoReconnect: true,
				Credentials: &auth.Credentials{Method: method, AuthID: "joe: " + method, Secret: secret},
			})
			cancel()
			if (err == nil) != right {
				t.Errorf("%s, with the right secret %v: %v", method, right, err)
			}
			if err == nil {
				c.Close()
			}
		}
	}
}

// TestUserChoice checks that the user command prints one entry per method if none is given, and
// that check rejects the duplicate authid when all of them are pasted.
func TestUserChoice(t *testing.T) {
	status, out, _ := askWith(t, "pencil", "user", "joe")
	if status != exitOK || strings.Count(out, "  - authid: joe\n") != len(config.NewUserMethods) {
		t.Errorf("user without a method exited with %d, want success and an entry for each method:\n%s", status, out)
	}
	if status, _, stderr := ask(t.Context(), "check", testutil.TempFile(t, "node.yaml", "users:\n"+out)); status !=
		exitFailed || !strings.Contains(stderr, "the same authid joe") {
		t.Errorf("checking all entries together exited with %d and stderr %q, want a failure for the same authid",
			status, stderr)
	}
}

func TestUserWithoutAPassword(t *testing.T) {
	for input, want := range map[string]string{
		"":                                      "the password is empty",
		"\n":                                    "the password is empty",
		"a\nb\n":                                "one line",
		strings.Repeat("x", maxPasswordBytes+1): "at most",
	} {
		if status, out, stderr := askWith(t, input, "user", "joe"); status != exitFailed || out != "" ||
			!strings.Contains(stderr, want) {
			t.Errorf("the password %.9q gave status %d, stdout %q and stderr %q, want only a failure with %q",
				input, status, out, stderr, want)
		}
	}
}

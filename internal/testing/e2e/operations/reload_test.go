//go:build unix

package operations

import (
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// The reload command works like SIGHUP, but also reports the outcome.
func TestProcessOperateReload(t *testing.T) {
	const user = "users: [{authid: joe, role: r, ticket: t1}]\nanonymous: guest\nunlisted_roles: allow\n"
	file := testutil.TempFile(t, "k.yaml", user)
	token := testutil.TempFile(t, "token", "the token of this test")
	n := e2e.StartCluster(t, 1, "--config", file, "--admin-token-file", token).Nodes[0]
	testutil.WriteFile(t, file, user+"lisen: x\n")
	status, stdout, stderr := e2e.Command(t, "reload", "--admin", n.Admin, "--token-file", token)
	if status == e2e.ExitOK || stdout != "" || !strings.Contains(stderr, "lisen") {
		t.Errorf("reload with an unknown key: status %d, %q, %q", status, stdout, stderr)
	}
	testutil.WriteFile(t, file, user+"roles: {guest: [{uri: com.a, allow: call}]}\n")
	e2e.Output(t, "reload", "--admin", n.Admin, "--token-file", token)
	if _, err := e2e.Call(t, e2e.Connect(t, client.Config{}, n.WS()), "com.b"); err == nil ||
		!strings.Contains(err.Error(), "not_authorized") {
		t.Errorf("the new rules do not apply: %v", err)
	}
	e2e.Output(t, "drain", "--admin", n.Admin, "--token-file", token)
	n.AwaitExit()
}

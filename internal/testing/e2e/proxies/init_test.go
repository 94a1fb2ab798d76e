//go:build unix

package proxies

import (
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// TestNginxAndNodesOfInit runs the commands that init prints, with its nginx.conf in front. The
// backend and a user with a token can work, and nothing else is allowed.
func TestNginxAndNodesOfInit(t *testing.T) {
	d := e2e.NewDemo(t)
	dir, out := e2e.InitForDemo(d)
	binary := e2e.Built(t, e2e.Build)
	c := &e2e.Cluster{T: t}
	for i, args := range e2e.PrintedCommands(out, "serve") {
		p := &e2e.Node{T: t, Name: args[2], Admin: "127.0.0.1:" + strconv.Itoa(d.Port+3+i), Temp: t.TempDir()}
		p.Run(append([]string{"sh", "-c", `cd "$0" && exec "$@"`, dir, binary}, args...))
		c.Nodes = append(c.Nodes, p)
	}
	c.AwaitMesh()
	url := "ws://" + nginxWith(t, e2e.ReadFile(t, dir+"/nginx.conf")).address + "/ws"

	token := func(secret string) *auth.Credentials {
		now := time.Now().Unix()
		claims := jwt.MapClaims{
			"iss":   "app",
			"aud":   "kleeblatt",
			"sub":   "ann",
			"iat":   now,
			"exp":   now + 900,
			"rooms": []string{"red"},
		}
		signed, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(secret))
		if err != nil {
			t.Fatal(err)
		}
		return &auth.Credentials{Method: auth.MethodTicket, Secret: auth.Secret(signed)}
	}
	for name, credentials := range map[string]*auth.Credentials{
		"anonymous":    nil,
		"forged token": token(strings.Repeat("0", 64)),
	} {
		if session, err := client.Dial(t.Context(),
			client.Config{URLs: []string{url}, Credentials: credentials}); err == nil {
			session.Close()
			t.Errorf("%s: the login has succeeded", name)
		}
	}
	ann := token(e2e.ReadFile(t, dir+"/secrets/token.secret"))
	events := e2e.Subscribe(t,
		e2e.Connect(t, client.Config{Credentials: ann, SubscribeBarrierTimeout: e2e.Patience}, url), "app.public.news")
	pub := e2e.PrintedCommands(out, "pub")[0]
	pub[7] = filepath.Join(dir, pub[7])
	if status, _, complaints := e2e.Command(t, pub...); status != e2e.ExitOK {
		t.Fatalf("the command %q that init printed failed: %s", pub, complaints)
	}
	if got := e2e.NextEvent(t, events); got != `["hello"]` {
		t.Errorf("the user has received %s", got)
	}

	asUser := []string{
		"--url", url, "--authmethod", "ticket", "--secret-file", testutil.TempFile(t, "token", string(ann.Secret)),
	}
	for request, want := range map[string]string{
		"pub --ack app.room.red.live":    "",
		"call app.api.absent":            "no_such_procedure",
		"pub --ack app.room.red":         "not_authorized",
		"pub --ack app.public.news":      "not_authorized",
		"sub app.room.blue":              "not_authorized",
		"sub app.user.joe":               "not_authorized",
		"call wamp.session.list":         "not_authorized",
		"call kleeblatt.user.revoke joe": "not_authorized",
	} {
		status, _, complaints := e2e.Command(t, append(strings.Fields(request), asUser...)...)
		if (status == e2e.ExitOK) != (want == "") || !strings.Contains(complaints, want) {
			t.Errorf("%s: status %d, %s, want %q", request, status, complaints, want)
		}
	}
}

//go:build unix

package proxies

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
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

// TestNginxServesTwoSetupsOfInit runs production and staging on one machine and behind one nginx.
// Each site reaches its own node, and a command for staging leaves production running.
func TestNginxServesTwoSetupsOfInit(t *testing.T) {
	e2e.NeedProcesses(t)
	t.Parallel()
	binary := e2e.Built(t, e2e.Build)
	socketDir := t.TempDir()

	// The domains differ only in a character that nginx does not allow in a variable's name. They
	// are also too long for one.
	const production, staging = "live.a-long-name-of-a-shop.example", "live-a-long-name-of-a-shop.example"
	nodes := map[string]*e2e.Node{}
	passwords := map[string]string{}
	conf := ""
	for _, domain := range []string{production, staging} {
		dir := filepath.Join(t.TempDir(), "deploy")

		// Gossip gets the highest port, because init reserves the next one for links.
		free := []int{ports.New(t), ports.New(t), ports.New(t)}
		slices.Sort(free)
		admin := strconv.Itoa(free[0])
		e2e.Output(t, "init", dir, "--nodes", "127.0.0.1", "--domain", domain, "--admin-port", admin,
			"--port", strconv.Itoa(free[1]), "--gossip-port", strconv.Itoa(free[2]))

		node := &e2e.Node{T: t, Name: domain, Admin: "127.0.0.1:" + admin, Temp: socketDir}
		node.Run([]string{binary, "serve", "--config", dir + "/n1.yaml", "--link", ports.Address(t)})
		(&e2e.Cluster{T: t, Nodes: []*e2e.Node{node}}).AwaitMesh()

		nodes[domain] = node
		passwords[domain] = e2e.ReadFile(t, dir+"/secrets/backend.password")
		conf += e2e.ReadFile(t, dir+"/nginx.conf")
	}
	proxy := e2e.StartNginx(t, conf)

	publish := func(domain, password string) int {
		body := strings.NewReader(`{"topic": "app.public.news"}`)
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+proxy+"/publish", body)
		if err != nil {
			t.Fatal(err)
		}
		r.Host = domain
		r.Header.Set("Content-Type", "application/json")
		r.SetBasicAuth("backend", password)

		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		return response.StatusCode
	}
	for domain, password := range passwords {
		if status := publish(domain, password); status != http.StatusOK {
			t.Errorf("a publication at %s with its own password got status %d, want 200", domain, status)
		}
	}
	if status := publish(production, passwords[staging]); status != http.StatusUnauthorized {
		t.Errorf("a publication at production with staging's password got status %d, want 401", status)
	}

	script := fmt.Sprintf("! %q drain --admin n1 && %[1]q drain --admin n1.%s", binary, staging)
	e2e.Shell(t, socketDir, script, "TMPDIR="+socketDir, "XDG_RUNTIME_DIR="+socketDir)
	nodes[staging].AwaitExit()
	if status := publish(production, passwords[production]); status != http.StatusOK {
		t.Errorf("after the drain of staging, a publication at production got status %d, want 200", status)
	}
}

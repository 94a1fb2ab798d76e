package proxies

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/netns"
)

// debianMachine has its own network, processes and system directories. See testdata/machine.sh.
type debianMachine struct {
	t *testing.T
	e2e.Process
}

func startDebianMachine(t *testing.T, namespace string) debianMachine {
	t.Helper()
	cmd := exec.Command("nsenter", "--net="+filepath.Join(netns.Dir, namespace),
		"unshare", "--mount", "--pid", "--kill-child", "--mount-proc",
		"sh", "testdata/machine.sh", t.TempDir(), e2e.Built(t, e2e.Build), e2e.Path("cmd/release"))
	m := debianMachine{t, e2e.StartProcess(t, namespace, cmd, os.Kill)}
	e2e.Eventually(t, "the machine starts", func() bool {
		return strings.Contains(m.Log.String(), "the machine is up")
	})
	return m
}

// run runs shell commands as root in a directory, and returns their output.
func (m debianMachine) run(dir, commands string) string {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), 3*e2e.Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", fmt.Sprint("--target=", m.PID()),
		"--mount", "--net", fmt.Sprintf("--pid=/proc/%d/ns/pid_for_children", m.PID()),
		"/bin/sh", "-ec", "cd \"$0\"\n"+commands, dir)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "TMPDIR=/run/tmp"} // as in machine.sh
	cmd.WaitDelay = e2e.Patience
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Fatalf("the commands\n%s\nfailed on the machine: %v\n%s", commands, err, out)
	}
	return string(out)
}

// TestNginxDeploymentOfTheManual runs the commands of docs/start/production.md on three machines.
// Then 5,000 users connect through nginx with TLS, and all of them receive an event that the
// backend posts.
func TestNginxDeploymentOfTheManual(t *testing.T) {
	e2e.NeedProcesses(t)
	if _, err := os.Stat("/etc/nginx/sites-available"); err != nil {
		t.Skip("Debian's nginx is not installed")
	}
	w := e2e.BuildNetwork(t, 3)
	w.AtBridge(func() error { return netns.IP("address add 10.0.0.254/24 dev bridge") })
	var machines []debianMachine
	for i := range 3 {
		machines = append(machines, startDebianMachine(t, w.Name(i)))
		machines[i].run("/", fmt.Sprintf("ip address add 10.0.0.%d/24 dev eth0", i+1))
	}
	site := certs.New(x509.Certificate{DNSNames: []string{"app.example"}, IsCA: true, BasicConstraintsValid: true}, nil)
	cert, key, err := site.Write(t.TempDir(), "site")
	if err != nil {
		t.Fatal(err)
	}
	proxy := machines[0]
	// systemd gives nginx this limit on open files.
	proxy.run("/etc/nginx", fmt.Sprintf("cp %q site.pem; cp %q site.key; ulimit -Sn 1024; nginx", cert, key))

	steps := e2e.DeploymentSteps(t)
	dir := filepath.Join(t.TempDir(), "production")
	proxy.run(filepath.Dir(dir), steps[0])
	for i, m := range machines {
		m.run(dir, strings.ReplaceAll(steps[1], "n1.yaml", fmt.Sprintf("n%d.yaml", i+1)))
		m.run("/var/lib/kleeblatt", fmt.Sprintf("test -s n%d/life", i+1)) // the node has written its data there
	}
	proxy.run(dir, steps[2])
	proxy.run(dir, steps[3])
	e2e.Eventually(t, "the nodes reach each other", func() bool {
		return strings.Contains(proxy.run("/", steps[4]), "All 3 nodes are connected")
	})

	// The curve is the cheapest one, because the test makes many handshakes.
	trust := &tls.Config{RootCAs: site.Pool(), ServerName: "app.example", CurvePreferences: []tls.CurveID{tls.X25519}}
	dial := func(context.Context, string, string) (conn net.Conn, err error) {
		err = netns.Within(w.Bridge, func() (err error) {
			conn, err = net.DialTimeout("tcp", "10.0.0.1:443", e2e.Patience)
			return err
		})
		return tls.Client(conn, trust), err
	}
	backend := http.Client{
		Timeout:   e2e.Patience,
		Transport: &http.Transport{DialTLSContext: dial, DisableKeepAlives: true},
	}
	post := func(topic string) bool {
		response, err := backend.Post("https://backend:"+e2e.ReadFile(t, dir+"/secrets/backend.password")+
			"@app.example/publish",
			"application/json", strings.NewReader(`{"topic": "`+topic+`", "args": ["hello"]}`))
		if err != nil {
			return false
		}
		response.Body.Close()
		return response.StatusCode == http.StatusOK
	}
	e2e.Eventually(t, "nginx serves the bridge with TLS", func() bool { return post("app.public.probe") })

	const users, dialers = 5000, 50
	secret := e2e.ReadFile(t, dir+"/secrets/token.secret")
	subscribed := make(chan struct{}, users)
	ended := make(chan error, users)
	visit := func(user int) error {
		conn, err := dial(t.Context(), "", "")
		if err != nil {
			return err
		}
		context.AfterFunc(t.Context(), func() { conn.Close() })
		now := time.Now().Unix()
		claims := fmt.Sprintf(
			`{"iss": "app", "aud": "kleeblatt", "sub": "u%d", "iat": %d, "exp": %d, "rooms": ["red"]}`,
			user, now, now+900)
		return awaitRoomEvent(conn, certs.Token(secret, claims), subscribed)
	}
	for user := range users + dialers {
		if user >= dialers {
			select {
			case <-subscribed:
			case err := <-ended:
				t.Fatalf("with %d users connected: %v", user-dialers, err)
			}
		}
		if user < users {
			go func() { ended <- visit(user) }()
		}
	}
	if !post("app.room.red") {
		t.Fatal("the backend cannot publish")
	}
	for range users {
		if err := <-ended; err != nil {
			t.Fatal(err)
		}
	}

	proxy.run(dir, "sed -i s/app.public/app.open/ kleeblatt.yaml")
	for _, m := range machines {
		m.run(dir, "cp kleeblatt.yaml /etc/kleeblatt/")
	}
	if out := proxy.run("/", "kleeblatt reload --all"); strings.Count(out, "changed: roles") != len(machines) {
		t.Errorf("the new rules do not apply on all nodes:\n%s", out)
	}
}

// awaitRoomEvent logs in over WebSocket, subscribes to a room, reports that, and waits for an
// event. It does not use the Go client, which cannot open a WebSocket in another network namespace.
func awaitRoomEvent(conn net.Conn, token string, subscribed chan<- struct{}) error {
	const textFrame, pingFrame, pongFrame, masked, longLength = 0x81, 0x89, 0x8a, 0x80, 126
	conn.SetDeadline(time.Now().Add(5 * time.Minute))
	io.WriteString(
		conn,
		"GET /ws HTTP/1.1\r\nHost: app.example\r\nOrigin: https://app.example\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"+
			"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Protocol: wamp.2.json\r\n\r\n",
	)
	r := bufio.NewReader(conn)
	response, err := http.ReadResponse(r, nil)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusSwitchingProtocols {
		return fmt.Errorf("the handshake has failed: %s", response.Status)
	}
	send := func(kind byte, payload string) { // the next read reports a failure
		header := []byte{kind, masked | byte(min(len(payload), longLength))}
		if len(payload) >= longLength {
			header = binary.BigEndian.AppendUint16(header, uint16(len(payload)))
		}
		conn.Write(append(header, "\x00\x00\x00\x00"+payload...))
	}
	read := func(n int) []byte {
		b := make([]byte, n)
		if err == nil {
			_, err = io.ReadFull(r, b)
		}
		return b
	}
	send(textFrame, `[1,"realm1",{"roles":{"subscriber":{}},"authmethods":["ticket"]}]`)
	for {
		header := read(2)
		length := int(header[1])
		if length == longLength {
			length = int(binary.BigEndian.Uint16(read(2)))
		}
		switch message := string(read(length)); {
		case err != nil:
			return err
		case header[0] == pingFrame:
			send(pongFrame, message)
		case strings.HasPrefix(message, "[4,"): // CHALLENGE
			send(textFrame, `[5,"`+token+`",{}]`)
		case strings.HasPrefix(message, "[2,"): // WELCOME
			send(textFrame, `[32,1,{},"app.room.red"]`)
		case strings.HasPrefix(message, "[33,"): // SUBSCRIBED
			subscribed <- struct{}{}
		case strings.HasPrefix(message, "[36,"): // EVENT
			return nil
		default:
			return fmt.Errorf("unexpected message %q", message)
		}
	}
}

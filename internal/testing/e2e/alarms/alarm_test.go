//go:build unix

package alarms

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
)

// alarmPlaces lists the five places that show an alarm to an operator.
var alarmPlaces = []struct {
	name  string
	shows func(p *e2e.Node, alarm, text string) bool
}{
	{"/alarms", func(p *e2e.Node, alarm, _ string) bool { return p.Shows("/alarms", `"name":"`+alarm+`"`) }},
	{"the page", func(p *e2e.Node, _, text string) bool { return p.Shows("/", text) }},
	{"/metrics", func(p *e2e.Node, alarm, _ string) bool { return p.Metric("kleeblatt_alarm", alarm) > 0 }},
	{"kleeblatt status", func(p *e2e.Node, _, text string) bool {
		// the command fails while the node is not ready
		_, stdout, stderr := e2e.Command(p.T, "status", "--admin", p.Admin)
		return strings.Contains(stdout+stderr, text)
	}},
	{"the log", func(p *e2e.Node, alarm, text string) (open bool) {
		for line := range strings.Lines(p.Log.String()) {
			if strings.Contains(line, text) && strings.Contains(line, `"alarm":"`+alarm+`"`) {
				open = strings.Contains(line, `"level":"WARN"`)
			}
		}
		return open
	}},
}

// alarmTime is the timeout for alarm changes. An alarm can last for 35 s after its cause has ended.
const alarmTime = 90 * time.Second

// awaitAlarm waits until every place shows the alarm or, if shown is false, until none does.
func awaitAlarm(p *e2e.Node, shown bool, alarm, text string) {
	p.T.Helper()
	for end := time.Now().Add(alarmTime); ; {
		var wrong []string
		for _, place := range alarmPlaces {
			if place.shows(p, alarm, text) != shown {
				wrong = append(wrong, place.name)
			}
		}
		if len(wrong) == 0 {
			return
		}
		if time.Now().After(end) {
			p.T.Fatalf("%s: want shown=%v, but these places differ: %v", alarm, shown, wrong)
		}
		<-time.After(time.Second)
	}
}

// Each alarm is raised and cleared with its cause, in all places. TestClockAheadAlarm covers the
// alarm that needs a skewed clock.
func TestProcessAlarms(t *testing.T) {
	user := func(name string) string {
		return "users: [{authid: " + name + ", role: r, ticket: t1}]\nanonymous: guest\nunlisted_roles: allow\n"
	}
	for _, c := range []struct {
		alarm, text string
		play        func(t *testing.T, shown func(p *e2e.Node, yes bool))
	}{
		{"partition", "node n3 is not responding", func(t *testing.T, shown func(*e2e.Node, bool)) {
			c := e2e.StartCluster(t, 3)
			c.Nodes[2].Signal(syscall.SIGSTOP)
			shown(c.Nodes[0], true)
			c.Nodes[2].Signal(syscall.SIGCONT)
			shown(c.Nodes[0], false)
		}},
		{"node_lost", "node n3 has probably crashed", func(t *testing.T, shown func(*e2e.Node, bool)) {
			c := e2e.StartCluster(t, 3)
			c.Nodes[2].Kill()
			shown(c.Nodes[0], true)
			c.Nodes[2].Start()
			shown(c.Nodes[0], false)
		}},
		{"seed_unreachable", "no node responds at seed", func(t *testing.T, shown func(*e2e.Node, bool)) {
			c := e2e.NewCluster(t, 2)
			c.Nodes[0].Start()
			e2e.Eventually(t, "the admin port responds", func() bool { return c.Nodes[0].Shows("/livez", "true") })
			shown(c.Nodes[0], true)
			c.Nodes[1].Start()
			shown(c.Nodes[0], false)
		}},
		{"seed_unreachable", "is unusable", func(t *testing.T, shown func(*e2e.Node, bool)) {
			n, file := e2e.NewCluster(t, 1).Nodes[0], filepath.Join(t.TempDir(), "seeds")
			n.Seeds = []string{"file:" + file}
			n.Start()
			e2e.Eventually(t, "the admin port responds", func() bool { return n.Shows("/livez", "true") })
			shown(n, true)
			testutil.WriteFile(t, file, n.Gossip+" # this node\n")
			shown(n, false)
		}},
		{"address_unreachable", "check advertise", func(t *testing.T, shown func(*e2e.Node, bool)) {
			c := e2e.NewCluster(t, 2)
			n1 := c.Nodes[0]
			n2 := c.Nodes[1]
			right := c.Nodes[1].Flags
			// nothing listens on this port
			n1.Seeds, n2.Flags = nil, append(slices.Clone(right), "--advertise", ports.Address(t))
			n1.Start()
			n2.Start()
			c.AwaitMesh()
			shown(n1, true)
			n2.Stop()
			n2.Flags = right
			n2.Start()
			shown(n1, false)
		}},
		{"clients_refused", "the node is rejecting clients", func(t *testing.T, shown func(*e2e.Node, bool)) {
			n := e2e.StartCluster(t, 1, "--limit-connections", "1").Nodes[0]
			e2e.Connect(t, client.Config{}, n.WS())
			if c, err := net.Dial("tcp", n.Client); err == nil {
				c.Close()
			}
			shown(n, true)
			shown(n, false)
		}},
		{"slow_consumers", "clients are reading too slowly", func(t *testing.T, shown func(*e2e.Node, bool)) {
			n := e2e.StartCluster(t, 1, "--limit-outbox", "64KiB").Nodes[0]
			e2e.JoinRaw(t, n.Client, e2e.Protocols()[0], e2e.SmallBuffer).Subscribe("com.flood")
			pub := e2e.Connect(t, client.Config{}, n.WS())
			for range 64 {
				e2e.Publish(t, pub, "com.flood", strings.Repeat("x", 64<<10))
			}
			shown(n, true)
			shown(n, false)
		}},
		{"certificate_ends", "the certificate in cert expires on", func(t *testing.T, shown func(*e2e.Node, bool)) {
			dir := t.TempDir()
			renew := func(days int) {
				t.Helper()
				cert, key := certs.New(x509.Certificate{
					Subject: pkix.Name{CommonName: "n"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
					NotBefore: time.Now().AddDate(0, 0, -77), NotAfter: time.Now().AddDate(0, 0, days),
				}, nil).PEM()
				for name, text := range map[string]string{"cert.pem": cert, "key.pem": key} {
					testutil.WriteFile(t, filepath.Join(dir, name), text)
				}
			}
			renew(13)
			n := e2e.StartCluster(t, 1, "--cert", filepath.Join(dir, "cert.pem"),
				"--key", filepath.Join(dir, "key.pem")).Nodes[0]
			shown(n, true)
			renew(100)
			n.Signal(syscall.SIGHUP)
			shown(n, false)
		}},
		{"reload_failed", "the new configuration is invalid", func(t *testing.T, shown func(*e2e.Node, bool)) {
			path := testutil.TempFile(t, "k.yaml", user("joe"))
			n := e2e.StartCluster(t, 1, "--config", path).Nodes[0]
			testutil.WriteFile(t, path, "users: [")
			n.Signal(syscall.SIGHUP)
			shown(n, true)
			testutil.WriteFile(t, path, user("zoe"))
			n.Signal(syscall.SIGHUP)
			shown(n, false)
		}},
		{"descriptors_short", "connections are open, and the file descriptor limit allows",
			func(t *testing.T, shown func(*e2e.Node, bool)) {
				c := e2e.NewCluster(t, 1)
				n := c.Nodes[0]
				n.Prefix = []string{"sh", "-c", `ulimit -n 256 && exec "$@"`, "sh"}
				n.Start()
				c.AwaitMesh()
				var all []net.Conn
				defer func() {
					for _, c := range all {
						c.Close()
					}
				}()
				for range 256 {
					if c, err := net.Dial("tcp", n.Client); err == nil {
						all = append(all, c)
					}
				}
				shown(n, true)
				for _, c := range all {
					c.Close()
				}
				shown(n, false)
			}},
		{"memory_short", "MiB memory limit", func(t *testing.T, shown func(*e2e.Node, bool)) {
			c := e2e.NewCluster(t, 1, "--limit-outbox", "64MiB", "--limit-outbox-total", "1GiB")
			n := c.Nodes[0]
			n.Prefix = []string{"env", "GOMEMLIMIT=64MiB"}
			n.Start()
			c.AwaitMesh()
			deaf := e2e.JoinRaw(t, n.Client, e2e.Protocols()[0], e2e.SmallBuffer)
			deaf.Subscribe("com.flood")
			pub := e2e.Connect(t, client.Config{}, n.WS())
			for range 50 {
				e2e.Publish(t, pub, "com.flood", strings.Repeat("x", 1<<20))
			}
			shown(n, true)
			deaf.Conn.Close()
			shown(n, false)
		}},
		{"settings_differ", "node n2 has different settings from this node: users",
			func(t *testing.T, shown func(*e2e.Node, bool)) {
				path := testutil.TempFile(t, "k.yaml", user("joe"))
				other := testutil.TempFile(t, "k.yaml", user("zoe"))
				c := e2e.NewCluster(t, 2)
				for i, path := range []string{path, other} {
					c.Nodes[i].Flags = append(c.Nodes[i].Flags, "--config", path)
					c.Nodes[i].Start()
				}
				c.AwaitMesh()
				shown(c.Nodes[0], true)
				testutil.WriteFile(t, other, user("joe"))
				c.Nodes[1].Signal(syscall.SIGHUP)
				shown(c.Nodes[0], false)
			}},
	} {
		t.Run(c.alarm, func(t *testing.T) {
			t.Parallel()
			c.play(t, func(p *e2e.Node, yes bool) {
				t.Helper()
				awaitAlarm(p, yes, c.alarm, c.text)
			})
		})
	}
}

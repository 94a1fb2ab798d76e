//go:build unix

package main

import (
	"bytes"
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
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
)

// alarmPlaces lists the five places that show an alarm to an operator.
var alarmPlaces = []struct {
	name  string
	shows func(p *proc, alarm, text string) bool
}{
	{"/alarms", func(p *proc, alarm, _ string) bool { return p.tells("/alarms", `"name":"`+alarm+`"`) }},
	{"the page", func(p *proc, _, text string) bool { return p.tells("/", text) }},
	{"/metrics", func(p *proc, alarm, _ string) bool { return p.metric("kleeblatt_alarm", alarm) > 0 }},
	{"kleeblatt status", func(p *proc, _, text string) bool {
		var out bytes.Buffer
		run(p.t.Context(), []string{"status", "--admin", p.admin}, stdio{nil, &out, &out}) // the command fails while the node is not ready
		return strings.Contains(out.String(), text)
	}},
	{"the log", func(p *proc, alarm, text string) (open bool) {
		for line := range strings.Lines(p.log.String()) {
			if strings.Contains(line, text) && strings.Contains(line, `"alarm":"`+alarm+`"`) {
				open = strings.Contains(line, `"level":"WARN"`)
			}
		}
		return open
	}},
}

func (p *proc) tells(path, text string) bool {
	_, body, err := p.get(path)
	return err == nil && strings.Contains(string(body), text)
}

// alarmTime is the timeout for alarm changes. An alarm can last for 35 s after its cause has ended.
const alarmTime = 90 * time.Second

// alarms waits until every place shows the alarm or, if shown is false, until none does.
func (p *proc) alarms(shown bool, alarm, text string) {
	p.t.Helper()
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
			p.t.Fatalf("%s: want shown=%v, but these places differ: %v", alarm, shown, wrong)
		}
		<-time.After(time.Second)
	}
}

// Each alarm is raised and cleared with its cause, in all places. TestClockAheadAlarm covers the
// alarm that needs a skewed clock.
func TestProcessAlarms(t *testing.T) {
	user := func(name string) string {
		return "users: [{authid: " + name + ", role: r, ticket: t1}]\nanonymous: guest\n"
	}
	for _, c := range []struct {
		alarm, text string
		play        func(t *testing.T, shown func(p *proc, yes bool))
	}{
		{"partition", "node n3 is not responding", func(t *testing.T, shown func(*proc, bool)) {
			c := startCluster(t, 3)
			c.nodes[2].signal(syscall.SIGSTOP)
			shown(c.nodes[0], true)
			c.nodes[2].signal(syscall.SIGCONT)
			shown(c.nodes[0], false)
		}},
		{"node_lost", "node n3 has probably crashed", func(t *testing.T, shown func(*proc, bool)) {
			c := startCluster(t, 3)
			c.nodes[2].kill()
			shown(c.nodes[0], true)
			c.nodes[2].start()
			shown(c.nodes[0], false)
		}},
		{"seed_unreachable", "no node responds at seed", func(t *testing.T, shown func(*proc, bool)) {
			c := newCluster(t, 2)
			c.nodes[0].start()
			eventually(t, "the admin port responds", func() bool { return c.nodes[0].tells("/livez", "true") })
			shown(c.nodes[0], true)
			c.nodes[1].start()
			shown(c.nodes[0], false)
		}},
		{"seed_unreachable", "is unusable", func(t *testing.T, shown func(*proc, bool)) {
			n, file := newCluster(t, 1).nodes[0], filepath.Join(t.TempDir(), "seeds")
			n.seeds = []string{"file:" + file}
			n.start()
			eventually(t, "the admin port responds", func() bool { return n.tells("/livez", "true") })
			shown(n, true)
			testutil.WriteFile(t, file, n.gossip+" # this node\n")
			shown(n, false)
		}},
		{"address_unreachable", "check advertise", func(t *testing.T, shown func(*proc, bool)) {
			c := newCluster(t, 2)
			n1, n2, right := c.nodes[0], c.nodes[1], c.nodes[1].more
			n1.seeds, n2.more = nil, append(slices.Clone(right), "--advertise", ports.Address(t)) // nothing listens on this port
			n1.start()
			n2.start()
			c.awaitMesh()
			shown(n1, true)
			n2.stop()
			n2.more = right
			n2.start()
			shown(n1, false)
		}},
		{"clients_refused", "the node is rejecting clients", func(t *testing.T, shown func(*proc, bool)) {
			n := startCluster(t, 1, "--limit-connections", "1").nodes[0]
			connect(t, client.Config{}, n.ws())
			if c, err := net.Dial("tcp", n.client); err == nil {
				c.Close()
			}
			shown(n, true)
			shown(n, false)
		}},
		{"slow_consumers", "clients are reading too slowly", func(t *testing.T, shown func(*proc, bool)) {
			n := startCluster(t, 1, "--limit-outbox", "64KiB").nodes[0]
			joinRaw(t, n.client, speeches()[0], smallBuffer).subscribe("com.flood")
			pub := connect(t, client.Config{}, n.ws())
			for range 64 {
				publish(t, pub, "com.flood", strings.Repeat("x", 64<<10))
			}
			shown(n, true)
			shown(n, false)
		}},
		{"certificate_ends", "the certificate in cert expires on", func(t *testing.T, shown func(*proc, bool)) {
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
			n := startCluster(t, 1, "--cert", filepath.Join(dir, "cert.pem"), "--key", filepath.Join(dir, "key.pem")).nodes[0]
			shown(n, true)
			renew(100)
			n.signal(syscall.SIGHUP)
			shown(n, false)
		}},
		{"reload_failed", "the new configuration is invalid", func(t *testing.T, shown func(*proc, bool)) {
			path := testutil.TempFile(t, "k.yaml", user("joe"))
			n := startCluster(t, 1, "--config", path).nodes[0]
			testutil.WriteFile(t, path, "users: [")
			n.signal(syscall.SIGHUP)
			shown(n, true)
			testutil.WriteFile(t, path, user("zoe"))
			n.signal(syscall.SIGHUP)
			shown(n, false)
		}},
		{"descriptors_short", "connections are open, and the file descriptor limit allows", func(t *testing.T, shown func(*proc, bool)) {
			c := newCluster(t, 1)
			n := c.nodes[0]
			n.within = []string{"sh", "-c", `ulimit -n 256 && exec "$@"`, "sh"}
			n.start()
			c.awaitMesh()
			var all []net.Conn
			defer func() {
				for _, c := range all {
					c.Close()
				}
			}()
			for range 256 {
				if c, err := net.Dial("tcp", n.client); err == nil {
					all = append(all, c)
				}
			}
			shown(n, true)
			for _, c := range all {
				c.Close()
			}
			shown(n, false)
		}},
		{"memory_short", "MiB memory limit", func(t *testing.T, shown func(*proc, bool)) {
			c := newCluster(t, 1, "--limit-outbox", "64MiB", "--limit-outbox-total", "1GiB")
			n := c.nodes[0]
			n.within = []string{"env", "GOMEMLIMIT=64MiB"}
			n.start()
			c.awaitMesh()
			deaf := joinRaw(t, n.client, speeches()[0], smallBuffer)
			deaf.subscribe("com.flood")
			pub := connect(t, client.Config{}, n.ws())
			for range 50 {
				publish(t, pub, "com.flood", strings.Repeat("x", 1<<20))
			}
			shown(n, true)
			deaf.conn.Close()
			shown(n, false)
		}},
		{"settings_differ", "node n2 has different settings from this node: users", func(t *testing.T, shown func(*proc, bool)) {
			path, other := testutil.TempFile(t, "k.yaml", user("joe")), testutil.TempFile(t, "k.yaml", user("zoe"))
			c := newCluster(t, 2)
			for i, path := range []string{path, other} {
				c.nodes[i].more = append(c.nodes[i].more, "--config", path)
				c.nodes[i].start()
			}
			c.awaitMesh()
			shown(c.nodes[0], true)
			testutil.WriteFile(t, other, user("joe"))
			c.nodes[1].signal(syscall.SIGHUP)
			shown(c.nodes[0], false)
		}},
	} {
		t.Run(c.alarm, func(t *testing.T) {
			t.Parallel()
			c.play(t, func(p *proc, yes bool) {
				t.Helper()
				p.alarms(yes, c.alarm, c.text)
			})
		})
	}
}

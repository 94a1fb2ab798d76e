package swim

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kleeblatt/internal/testing/faultproxy"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
)

// Three nodes find each other over real sockets, and leak no goroutines after shutdown.
func TestLoopback(t *testing.T) {
	defer func() {
		err := goleak.Find()
		for range 10 { // memberlist's shutdown does not wait for a probe in flight
			if err != nil {
				err = goleak.Find()
			}
		}
		if err != nil {
			t.Errorf("goroutines remain after all nodes have shut down: %v", err)
		}
	}()

	reported := make(chan string, 1024)
	node := func(name string, seeds ...string) *Swim {
		n, err := New(Config{
			Name: name, BindAddr: "127.0.0.1:0", Seeds: seeds, Key: DeriveKey([]byte("secret")),
			Tags: Tags{Incarnation: Incarnation{Epoch: 1, Nonce: uint64(name[0])}, LinkAddr: ":7947", Proto: 1},
			OnEvent: func(e Event) {
				if e.Kind == EvMember && e.Alive {
					reported <- name + " sees " + e.Name
				}
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		return n
	}

	a := node("a")
	b := node("b", a.Addr())
	c := node("c", "127.0.0.1:1", b.Addr())

	want := map[string]bool{
		"a sees b": true,
		"a sees c": true,
		"b sees a": true,
		"b sees c": true,
		"c sees a": true,
		"c sees b": true,
	}
	for len(want) > 0 {
		delete(want, <-reported)
	}

	c.Leave()
	for _, n := range []*Swim{a, b, c} {
		if err := n.Shutdown(); err != nil {
			t.Errorf("shutting down the node failed: %v", err)
		}
		if err := errors.Join(n.Shutdown(), n.Leave()); err != nil {
			t.Error("stopping the node again:", err)
		}
	}
}

func TestNewRefuses(t *testing.T) {
	good := Config{
		Name:     "a",
		BindAddr: "127.0.0.1:0",
		Tags:     Tags{Incarnation: Incarnation{Epoch: 1, Nonce: 1}},
		OnEvent:  func(Event) {},
	}
	for what, change := range map[string]func(*Config){
		"name":         func(c *Config) { c.Name = "a b" },
		"long name":    func(c *Config) { c.Name = strings.Repeat("a", NameMax+1) },
		"key":          func(c *Config) { c.Key = make([]byte, 20) },
		"life":         func(c *Config) { c.Tags.Incarnation = Incarnation{} },
		"no receiver":  func(c *Config) { c.OnEvent = nil },
		"seed":         func(c *Config) { c.Seeds = []string{"host"} },
		"bind address": func(c *Config) { c.BindAddr = "nowhere" },
		"link address": func(c *Config) { c.Tags.LinkAddr = strings.Repeat("a", maxLinkAddrBytes+1) },
	} {
		c := good
		change(&c)

		if n, err := New(c); err == nil {
			n.Shutdown()
			t.Errorf("%v: New accepted the invalid configuration, want an error", what)
		}
	}
}

func TestCheckSeed(t *testing.T) {
	for seed, ok := range map[string]bool{
		"host:7946": true, "10.0.0.1:1": true, "[::1]:7946": true, "srv+_kleeblatt._tcp.example": true,
		"file:/etc/seeds": true,
		"":                false, "host": false, "host:": false, ":7946": false, "host:0": false, "host:65536": false,
		"host:http": false,
		"srv+":      false, "file:": false, "::1:7946": false,
	} {
		if err := CheckSeed(seed); (err == nil) != ok {
			t.Errorf("checking the seed %q returned %v, want valid=%v", seed, err, ok)
		}
	}
}

// fakeDNS resolves names from two maps.
type fakeDNS struct {
	mu    sync.Mutex
	hosts map[string][]netip.Addr
	srv   map[string][]*net.SRV
}

func (f *fakeDNS) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if ips := f.hosts[host]; ips != nil {
		return ips, nil
	}
	return nil, errors.New("no such host")
}

func (f *fakeDNS) set(host string, addrs ...netip.Addr) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hosts[host] = addrs
}

func (f *fakeDNS) LookupSRV(_ context.Context, _, _, name string) (string, []*net.SRV, error) {
	if s := f.srv[name]; s != nil {
		return name, s, nil
	}
	return "", nil, errors.New("no such service")
}

// Seeds are resolved from A, AAAA and SRV records and a watched file. The node excludes itself,
// reports seeds that do not resolve, and uses the rest.
func TestSeeds(t *testing.T) {
	file := filepath.Join(t.TempDir(), "seeds")
	write := func(s string) {
		testutil.WriteFile(t, file, s)
	}
	write("# ours\n\n10.0.0.9:1\n  two.example:7946 \nfile:/etc/passwd\n")

	two := []netip.Addr{netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("fd00::2")}
	dns := &fakeDNS{
		hosts: map[string][]netip.Addr{"two.example": two},
		srv: map[string][]*net.SRV{
			"_k._tcp.example": {{Target: "two.example.", Port: 77}, {Target: "gone.example.", Port: 78}},
		},
	}
	n := &Swim{
		lookupSlot:  make(chan struct{}, 1),
		dnsResolver: dns, log: newLibraryLog(nil), ctx: context.Background(),
		advertisedAddr: netip.MustParseAddrPort("10.0.0.1:7946"),
		cfg: Config{
			BindAddr: "10.0.0.1:7946",
			Seeds: []string{
				"two.example:7946", "10.0.0.1:7946", "srv+_k._tcp.example", "file:" + file, "10.0.0.9:1",
			},
		},
	}

	addrs, allSeedsResolved := n.resolveSeeds(n.ctx)
	var got []string
	for _, a := range addrs {
		got = append(got, a.String())
	}
	want := []string{"10.0.0.2:7946", "[fd00::2]:7946", "10.0.0.1:7946", "10.0.0.2:77", "[fd00::2]:77", "10.0.0.9:1"}
	if !slices.Equal(got, want) {
		t.Errorf("the seeds resolve to %v, want %v", got, want)
	}
	if allSeedsResolved {
		t.Error("all seeds count as resolved, although some are invalid or have no address")
	}

	missing, _ := n.findMissingTargets()
	if len(missing) != len(want)-1 {
		t.Errorf("the join targets are %v, want %v of them", missing, len(want)-1)
	}
	if slices.ContainsFunc(missing, func(target joinTarget) bool { return target.addr == n.advertisedAddr }) {
		t.Errorf("the join targets %v include the node itself", missing)
	}

	write("10.0.0.9:1\n")
	dns.hosts["two.example"] = two[:1]
	dns.srv["_k._tcp.example"] = dns.srv["_k._tcp.example"][:1]
	addrs, allSeedsResolved = n.resolveSeeds(n.ctx)
	if len(addrs) != 4 {
		t.Errorf("after the change, the seeds resolve to %v, want 4 addresses", addrs)
	}
	if !allSeedsResolved {
		t.Error("a seed counts as unresolved after the faulty ones were removed")
	}
}

func TestIsSelf(t *testing.T) {
	local := []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("192.168.7.1")}
	for _, c := range []struct {
		bind, addr string
		self       bool
	}{
		{"0.0.0.0:7946", "192.168.7.1:7946", true},
		{"0.0.0.0:7946", "127.0.0.1:7946", true},
		{"0.0.0.0:7946", "192.168.7.1:7947", false},
		{"0.0.0.0:7946", "192.168.7.2:7946", false},
		{"192.168.7.1:7946", "192.168.7.1:7946", true},
		{"192.168.7.1:7946", "127.0.0.1:7946", false}, // see removeOwnAddrs
		{"192.168.7.1:7946", "0.0.0.0:7946", true},
		{"10.0.0.5:7946", "10.0.0.5:7946", true}, // it advertises another address
	} {
		n := &Swim{
			boundAddr:      netip.MustParseAddrPort(c.bind),
			advertisedAddr: netip.MustParseAddrPort("192.168.7.1:7946"),
		}
		if got := n.isSelf(netip.MustParseAddrPort(c.addr), local); got != c.self {
			t.Errorf("for a node bound to %v, %v has self=%v, want %v", c.bind, c.addr, got, c.self)
		}
	}
}

// A node whose only seed is itself, under any name, is ready immediately. With another node as a
// seed, it waits.
func TestOwnSeeds(t *testing.T) {
	port := ports.New(t)

	// forwards back to the node, as a container's port mapping or a load balancer does
	forward, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	proxy := faultproxy.New(nil)
	defer proxy.Close()
	proxy.Add(forward, "a", fmt.Sprintf("127.0.0.1:%d", port))

	file := filepath.Join(t.TempDir(), "seeds")
	if err := os.WriteFile(file, fmt.Appendf(nil, "both.example:%d\n", port), 0o600); err != nil {
		t.Fatal(err)
	}

	both := []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.IPv6Loopback()}
	for seed, own := range map[string]bool{
		fmt.Sprintf("both.example:%d", port): true,
		fmt.Sprintf("[::1]:%d", port):        true,
		fmt.Sprintf("127.0.1.1:%d", port):    true,
		fmt.Sprintf("0.0.0.0:%d", port):      true,
		"file:" + file:                       true,
		forward.Addr().String():              true,
		"127.0.0.1:1":                        false,
	} {
		joined := make(chan struct{}, 8)
		n, err := New(Config{
			Name: "a", BindAddr: fmt.Sprintf("127.0.0.1:%d", port), Seeds: []string{seed},
			Tags:        Tags{Incarnation: Incarnation{Epoch: 1, Nonce: 1}},
			dnsResolver: &fakeDNS{hosts: map[string][]netip.Addr{"both.example": both}},
			OnEvent: func(e Event) {
				if e.Kind == EvJoined && !e.Alone {
					joined <- struct{}{}
				}
			},
		})
		if err != nil {
			t.Fatal(err)
		}

		timeout := 2 * maxInitialRetryInterval
		if own {
			timeout = AloneAfter - time.Second
		}
		select {
		case <-joined:
			if !own {
				t.Errorf("%s: the node does not wait for its seed", seed)
			}
		case <-time.After(timeout):
			if own {
				t.Errorf("%s: the node waits for itself", seed)
			}
		}
		n.Shutdown()
	}
}

func TestMustYield(t *testing.T) {
	old := tags{initialIncarnation: Incarnation{Epoch: 1, Nonce: 5}}
	young := tags{initialIncarnation: Incarnation{Epoch: 2, Nonce: 1}}
	oldJoined := old
	youngJoined := young
	oldJoined.hasJoined = true
	youngJoined.hasJoined = true

	for _, c := range []struct{ staying, leaving tags }{
		{old, young}, {oldJoined, youngJoined}, {oldJoined, young}, {youngJoined, old},
	} {
		if losesNameConflict(c.staying, c.leaving) {
			t.Errorf("%+v yields to %+v, want it to stay", c.staying, c.leaving)
		}
		if !losesNameConflict(c.leaving, c.staying) {
			t.Errorf("%+v stays despite %+v, want it to yield", c.leaving, c.staying)
		}
	}
}

func TestMailboxCoalesces(t *testing.T) {
	m := newMailbox()
	for i := range uint64(100) {
		m.put(Event{Kind: EvProbe, Name: "a", RTT: time.Duration(i)})
		m.put(Event{Kind: EvHead, Name: "a", Incarnation: Incarnation{Epoch: 1, Nonce: 1}, Version: (i * 37) % 100})
		m.put(Event{Kind: EvHead, Name: "b", Incarnation: Incarnation{Epoch: 100 - i, Nonce: 1}, Version: i})
	}
	m.put(Event{Kind: EvMember, Name: "a", Alive: true})
	m.put(Event{Kind: EvMember, Name: "a"})

	want := []Event{
		{Kind: EvProbe, Name: "a", RTT: 99},
		{Kind: EvHead, Name: "a", Incarnation: Incarnation{Epoch: 1, Nonce: 1}, Version: 99},
		{Kind: EvHead, Name: "b", Incarnation: Incarnation{Epoch: 100, Nonce: 1}},
		{Kind: EvMember, Name: "a", Alive: true}, {Kind: EvMember, Name: "a"},
	}
	got := m.takeQueuedEvents(nil)
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the mailbox coalesced the events to %+v, want %+v", got, want)
	}

	m.put(Event{Kind: EvProbe, Name: "a"})
	got = m.takeQueuedEvents(nil)
	if len(got) != 1 {
		t.Errorf("after one more probe, the emptied mailbox holds %+v, want one event", got)
	}
}

func TestHeadInterval(t *testing.T) {
	for members, want := range map[int]time.Duration{
		1:  minAnnouncementInterval,
		4:  minAnnouncementInterval,
		5:  250 * time.Millisecond,
		64: 3200 * time.Millisecond,
	} {
		if got := versionAnnouncementInterval(members); got != want {
			t.Errorf("with %v members, the announcement interval is %v, want %v", members, got, want)
		}
	}
}

func TestLibraryLog(t *testing.T) {
	var buf bytes.Buffer
	l := newLibraryLog(slog.New(slog.NewTextHandler(&buf, &slog.HandlerOptions{Level: slog.LevelInfo})))

	l.stdLogger.Print("[ERR] memberlist: broken")
	l.stdLogger.Print("[INFO] serf: chatter")
	l.stdLogger.Print("no level")
	for range 100 {
		l.stdLogger.Print("[WARN] memberlist: flood")
	}

	out := buf.String()
	if !strings.Contains(out, `level=WARN msg="memberlist: broken"`) {
		t.Errorf("the library's error was not logged as a warning:\n%v", out)
	}
	if strings.Contains(out, "chatter") {
		t.Errorf("the library's INFO line was logged, want it omitted:\n%v", out)
	}
	if !strings.Contains(out, `level=INFO msg="no level"`) {
		t.Errorf("a line without a level was not logged as INFO:\n%v", out)
	}

	if n := strings.Count(out, "flood"); n > 2*maxLogLinesPerSecond { // the loop may span two seconds
		t.Errorf("%v lines of a flood were logged, want at most %v", n, 2*maxLogLinesPerSecond)
	}

	dropped, ok := l.allowLine(1)
	if dropped == 0 {
		t.Error("the first line of a new second reports no dropped lines after a flood")
	}
	if !ok {
		t.Error("the first line of a new second was suppressed")
	}
}

// Nodes of different versions must derive the same key, so the derivation has to be deterministic.
func TestDeriveKeyIsStable(t *testing.T) {
	const released = "5685f53c6409631dede20a920f4c3287fac8d2ffedacb2bc47ba54739fdd6f2e"
	a := DeriveKey([]byte("k"))

	if hex.EncodeToString(a) != released {
		t.Errorf("the derived key is %x, but earlier releases gossip with %s", a, released)
	}
	if bytes.Equal(a, DeriveKey([]byte("l"))) {
		t.Errorf("two different secrets yield the same key %x", a)
	}
}

func TestTagsFit(t *testing.T) {
	big := tags{
		Tags: Tags{
			Incarnation: Incarnation{Epoch: 1<<64 - 1, Nonce: 1<<64 - 1},
			LinkAddr:    strings.Repeat("a", maxLinkAddrBytes),
			Proto:       255,
			Traits:      strings.Repeat("t", maxTraitsBytes),
		},
		initialIncarnation: Incarnation{Epoch: 1<<64 - 1, Nonce: 1},
		hasJoined:          true,
	}

	size := 8
	for k, v := range big.encode() {
		size += len(k) + len(v) + 6
	}
	if size > 512 {
		t.Errorf("the largest tags may need %v bytes, want at most 512", size)
	}

	got, err := parseTags(big.encode())
	if err != nil {
		t.Fatalf("parsing the largest tags failed: %v", err)
	}
	if got != big {
		t.Errorf("the largest tags are parsed as %+v, want %+v", got, big)
	}
}

func TestLinkAddr(t *testing.T) {
	for tag, want := range map[string]string{
		":7947": "10.0.0.1:7947", "0.0.0.0:7947": "10.0.0.1:7947", "[::]:7947": "10.0.0.1:7947",
		"10.1.1.1:5": "10.1.1.1:5", "name:5": "name:5", "": "", "unix:/x": "unix:/x", "unix:///x": "unix:///x",
		"tls://0.0.0.0:7947": "tls://10.0.0.1:7947", "tls://:7947": "tls://10.0.0.1:7947",
		"tls://name:5": "tls://name:5",
	} {
		if got := linkAddr(tag, "10.0.0.1"); got != want {
			t.Errorf("the tag %q yields the link address %q, want %q", tag, got, want)
		}
	}
}

func FuzzHead(f *testing.F) {
	f.Add(appendVersionAnnouncement(nil, "node-1", Incarnation{Epoch: 1 << 60, Nonce: 77}, 12))
	f.Add([]byte{1, 255, 255, 255, 255, 255, 255, 255, 255, 255, 1})
	f.Add([]byte{})

	f.Fuzz(func(t *testing.T, b []byte) {
		owner, incarnation, version, err := parseVersionAnnouncement(b)
		if err != nil {
			return
		}

		encoded := appendVersionAnnouncement(nil, owner, incarnation, version)
		gotOwner, gotIncarnation, gotVersion, err := parseVersionAnnouncement(encoded)
		if err != nil {
			t.Fatalf("parsing the re-encoded head %x failed: %v", encoded, err)
		}
		if gotOwner != owner {
			t.Errorf("re-encoding changed the owner from %q to %q", owner, gotOwner)
		}
		if gotIncarnation != incarnation {
			t.Errorf("re-encoding changed the incarnation from %v to %v", incarnation, gotIncarnation)
		}
		if gotVersion != version {
			t.Errorf("re-encoding changed the version from %v to %v", version, gotVersion)
		}
	})
}

func FuzzTags(f *testing.F) {
	f.Add("18f.9ac3", "18f.9ac3", "10.0.0.1:1", "1")
	f.Add(".", "1.", "", "-1")

	f.Fuzz(func(t *testing.T, incarnation, born, link, proto string) {
		a, err := parseTags(map[string]string{
			tagIncarnation:        incarnation,
			tagInitialIncarnation: born,
			tagLinkAddr:           link,
			tagProto:              proto,
		})
		if err != nil {
			return
		}

		b, err := parseTags(a.encode())
		if err != nil {
			t.Fatalf("parsing the re-encoded tags %+v failed: %v", a, err)
		}
		if a != b {
			t.Errorf("re-encoding changed the tags from %+v to %+v", a, b)
		}

		linkAddr(a.LinkAddr, "10.0.0.1")
	})
}

func FuzzAck(f *testing.F) {
	f.Add(appendProbeAck(nil, Incarnation{Epoch: 1, Nonce: 2}, 3, []byte("digest")))
	f.Add([]byte{1})

	f.Fuzz(func(t *testing.T, b []byte) {
		incarnation, view, digest, ok := parseProbeAck(b)
		if !ok {
			return
		}

		if got := appendProbeAck(nil, incarnation, view, digest); !bytes.Equal(got, b) {
			t.Errorf("re-encoding changed the probe ack from %x to %x", b, got)
		}
	})
}

func FuzzDecodeTags(f *testing.F) {
	f.Add([]byte("\xff\x82\xa1l\xa31.2\xa1v\xa14"))
	f.Add([]byte("\xff\xdf\xff\xff\xff\xff"))

	f.Fuzz(func(t *testing.T, meta []byte) {
		size := 0
		for key, value := range decodeTags(meta) {
			size += len(key) + len(value)
		}
		if size > len(meta) {
			t.Errorf("decoding produced %v bytes of tags from an input of only %v", size, len(meta))
		}
	})
}

func TestZoneTag(t *testing.T) {
	longest := strings.Repeat("z", NameMax)
	for _, c := range []struct{ zone, linkAddr, problem string }{
		{longest, "tls://[2001:db8:1111:2222:3333:4444:5555:6666]:7947", ""},
		{"eu west", ":7947", "characters"},
		{longest, strings.Repeat("a", maxLinkAddrBytes), "shorten"},
	} {
		config := Config{Name: "n1", OnEvent: func(Event) {}, Tags: Tags{
			Incarnation: Incarnation{Epoch: 1, Nonce: 1}, Zone: c.zone, LinkAddr: c.linkAddr,
			LinkUnix: strings.Repeat("u", maxLinkUnixSocketBytes),
			Traits:   strings.Repeat("t", maxTraitsBytes),
		}}

		err := config.validate()
		if c.problem == "" {
			if err != nil {
				t.Errorf("the valid zone %q was rejected: %v", c.zone, err)
			}
		} else if err == nil || !strings.Contains(err.Error(), c.problem) {
			t.Errorf("validating the zone %q returned %v, want an error with %q", c.zone, err, c.problem)
		}

		got, err := parseTags(tags{Tags: config.Tags}.encode())
		isPreserved := err == nil && got.Zone == c.zone
		if want := ValidName(c.zone); isPreserved != want {
			t.Errorf("the zone %q is parsed as %q with the error %v, want preserved=%v", c.zone, got.Zone, err, want)
		}
	}
}

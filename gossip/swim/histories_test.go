package swim

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"kleeblatt/internal/testing/testutil"
)

var (
	historyCount = flag.Int("histories", 0, "the number of operator histories to play")
	firstHistory = flag.Int("first-history", 0, "the seed of the first operator history")
	givenHistory = flag.String("history", "", "the steps to play instead of random ones")
)

// mergeLimit is how long the nodes of one cluster may need to find each other after the last fault.
const mergeLimit = 30 * time.Second

// Whatever an operator has done, nodes that have met or have each other as seeds become one
// cluster. A seed fixes the steps, but not memberlist's choices, so repeat a failure with -history.
func TestOperatorHistories(t *testing.T) {
	for i := range cmp.Or(*historyCount, testutil.Workload(40, 8)) {
		seed := *firstHistory + i
		steps := *givenHistory
		if steps == "" {
			steps = randomHistory(rand.New(rand.NewPCG(uint64(seed), 0)))
		}

		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			playHistory(t, steps)
		})
	}
}

// playHistory plays steps that are separated by semicolons. A step is a verb, usually followed by
// the numbers of machines.
func playHistory(t *testing.T, steps string) {
	bubble(t, func(t *testing.T) {
		t.Logf("-history '%s'", steps)
		oc := &operatedCluster{t: t, net: newMemNet(), serial: 20}
		for step := range strings.SplitSeq(steps+"; heal; settle", ";") {
			oc.play(strings.Fields(step))
		}
	})
}

func randomHistory(r *rand.Rand) string {
	var steps []string
	add := func(words ...any) { steps = append(steps, strings.Join(strings.Fields(fmt.Sprintln(words...)), " ")) }
	pick := func(choices ...string) string { return choices[r.IntN(len(choices))] }
	pause := func() { add("wait", pick("0", "0", "0.1", "0.3", "1", "3", "7", "12")) }
	size := 2 + r.IntN(4)
	some := func(count int) (group []string) {
		for _, i := range r.Perm(size)[:count] {
			group = append(group, fmt.Sprint(i+1))
		}
		return group
	}

	add("cluster", size, pick("star", "chain", "all", "dns", "disposable"), pick("", "hostnames"),
		pick("", "", "", "", "", "", "noudp"))
	add("data", pick("", strings.Join(some(size), " "), strings.Join(some(r.IntN(size)), " ")))
	add("start", strings.Join(some(size), " "))
	add("settle")

	for range 2 + r.IntN(5) {
		if r.IntN(4) == 0 {
			add("partition", strings.Join(some(1+r.IntN(size-1)), " "))
			pause()
		}

		group := some(1 + r.IntN(2)*r.IntN(size))
		add(pick("stop", "stop", "kill", "poweroff"), strings.Join(group, " "))
		pause()
		for _, n := range group {
			if r.IntN(2) == 0 {
				add(pick("wipe", "move", "move", "rename", "swap "+pick(group...)), n)
			}
			add("start", n)
			pause()
		}
		if r.IntN(2) == 0 {
			add("heal; settle")
		}
	}

	// A machine is replaced while it is cut off, and then returns.
	if r.IntN(2) == 0 {
		lost := some(1)[0]
		add("heal; settle; wait 3; partition", lost, "; wait", pick("1", "12", "12", "45"))
		add("replace", lost)
		add(pick("start", "start", "start", "startalone"), size+1)
		add("wait", pick("0.3", "3", "15", "45"), "; heal; twins", lost, size+1)
	}

	add("heal; settle; wait 12; partition", strings.Join(some(1+r.IntN(size-1)), " ")+"; wait 50")
	return strings.Join(steps, "; ")
}

type operatedMachine struct {
	host, name, ip  string
	disk            *disk
	isOff, isCutOff bool
	hasHadTwin      bool
	isReplacement   bool // its seeds are the machines with other names

	node *probe   // nil while it is down
	met  []*probe // the processes that node has to find again without a seed
}

func (m *operatedMachine) addr() string { return m.ip + ":7946" }

type operatedCluster struct {
	t        *testing.T
	net      *memNet
	options  []string
	machines []*operatedMachine
	serial   int
	records  sync.Map // the DNS records by name
}

func (oc *operatedCluster) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	if addrs, _ := oc.records.Load(host); addrs != nil {
		return addrs.([]netip.Addr), nil
	}
	return nil, errors.New("no such host")
}

func (oc *operatedCluster) LookupSRV(context.Context, string, string, string) (string, []*net.SRV, error) {
	return "", nil, errors.ErrUnsupported
}

func (oc *operatedCluster) has(option string) bool { return slices.Contains(oc.options, option) }

func (oc *operatedCluster) play(words []string) {
	var group []*operatedMachine
	for _, word := range words[1:] {
		if i, _ := strconv.Atoi(word); 0 < i && i <= len(oc.machines) {
			group = append(group, oc.machines[i-1])
		}
	}

	switch verb := words[0]; verb {
	case "cluster":
		oc.options = words[2:]
		oc.net.hasNoUDP = oc.has("noudp")
		size, _ := strconv.Atoi(words[1])
		for i := range size {
			name := fmt.Sprint("n", i+1)
			oc.machines = append(oc.machines, &operatedMachine{host: name, name: name, ip: fmt.Sprint("10.9.0.", i+1)})
		}
	case "wait":
		d, _ := time.ParseDuration(words[1] + "s")
		pass(d)
	case "settle":
		oc.settle()
	case "partition", "heal":
		for _, m := range oc.machines {
			m.isCutOff = slices.Contains(group, m)
		}
	case "replace":
		for _, m := range group {
			oc.addReplacement(m)
		}
	case "startalone":
		oc.startAlone(group[0])
	case "twins", "onetwin":
		oc.awaitTwins(group[0], group[1], verb == "onetwin")
	case "swap":
		if a, b := group[0], group[1]; a.node == nil && b.node == nil {
			a.ip, b.ip = b.ip, a.ip
		}
	case "stop", "kill", "poweroff":
		oc.end(verb, group)
	default:
		for _, m := range group {
			oc.alter(verb, m)
		}
	}

	oc.updateNetwork(nil)
}

func (oc *operatedCluster) end(verb string, group []*operatedMachine) {
	var leaves sync.WaitGroup
	for _, m := range group {
		if p := m.node; p != nil {
			leaves.Go(func() {
				if verb == "stop" {
					p.Leave()
				}
				p.Shutdown()
			})
		}
		m.node = nil
		m.isOff = verb == "poweroff"
	}

	oc.updateNetwork(nil)
	leaves.Wait()
}

func (oc *operatedCluster) alter(verb string, m *operatedMachine) {
	oc.serial++
	switch {
	case m.node != nil:
	case verb == "data", verb == "wipe" && m.disk != nil:
		m.disk = &disk{}
	case verb == "move":
		m.ip = fmt.Sprint("10.9.0.", oc.serial)
	case verb == "rename":
		m.name = fmt.Sprint(m.host, "-", oc.serial)
	case verb == "start", verb == "startoffline":
		pass(time.Millisecond + rand.N(10*time.Millisecond))
		m.isOff = verb == "startoffline"
		m.met = nil
		oc.updateNetwork(m)

		started := make(chan struct{})
		var p *probe
		p = start(oc.t, oc.net, m.name, m.addr(), oc.seedsOf(m), func(c *Config) {
			c.dnsResolver = oc
			c.SeedsListAll = oc.has("disposable")
			if m.disk != nil {
				m.disk.in(c)
			}
			c.OnEvent = func(e Event) {
				<-started
				p.record(e)
				p.reactLikeANode(e)
			}
		})
		m.node = p
		close(started)
	}
}

func (oc *operatedCluster) seedsOf(m *operatedMachine) (seeds []string) {
	if oc.has("dns") || oc.has("disposable") {
		return []string{"nodes:7946"}
	}

	own := slices.Index(oc.machines, m)
	for i, other := range oc.machines {
		isSeed := oc.has("all") || (oc.has("star") && i == 0 && own > 0) || (oc.has("chain") && i == own-1)
		if m.isReplacement {
			isSeed = other.name != m.name
		}
		if isSeed && oc.has("hostnames") {
			seeds = append(seeds, other.host+":7946")
		} else if isSeed {
			seeds = append(seeds, other.addr())
		}
	}
	return seeds
}

// updateNetwork applies the partition, silences the unused addresses, and lists the nodes in DNS.
func (oc *operatedCluster) updateNetwork(starting *operatedMachine) {
	isOn := map[string]bool{}
	isCutOff := map[string]bool{}
	var all []netip.Addr
	for _, m := range oc.machines {
		isOn[m.addr()] = !m.isOff
		isCutOff[m.addr()] = m.isCutOff
		if m.node == nil && m != starting {
			oc.records.Delete(m.host)
			continue
		}
		all = append(all, netip.MustParseAddr(m.ip))
		oc.records.Store(m.host, all[len(all)-1:])
	}

	oc.records.Store("nodes", all)
	oc.net.setCut(func(from, to string) bool { return !isOn[from] || !isOn[to] || isCutOff[from] != isCutOff[to] })
}

// groupOf returns the running machines with which m has to form a cluster, including m.
func (oc *operatedCluster) groupOf(m *operatedMachine) []*operatedMachine {
	canFind := func(a, b *operatedMachine) bool {
		return slices.Contains(a.met, b.node) || slices.ContainsFunc(a.node.cfg.Seeds, func(seed string) bool {
			return seed == "nodes:7946" || seed == b.host+":7946" || seed == b.addr()
		})
	}

	group := []*operatedMachine{m}
	for i := 0; i < len(group); i++ {
		for _, b := range oc.machines {
			if b.node != nil && !slices.Contains(group, b) && (canFind(group[i], b) || canFind(b, group[i])) {
				group = append(group, b)
			}
		}
	}
	return group
}

func (oc *operatedCluster) settle() {
	began := time.Now()
	for problem := oc.problem(); problem != ""; problem = oc.problem() {
		if time.Since(began) > 10*mergeLimit {
			oc.t.Fatalf("the cluster is still split after %v: %v", 10*mergeLimit, problem)
		}
		pass(200 * time.Millisecond)
	}

	if took := time.Since(began); took > mergeLimit {
		oc.t.Errorf("the nodes became one cluster after %v, want at most %v", took, mergeLimit)
	}

	for _, a := range oc.machines {
		if a.node == nil {
			continue
		}
		for _, b := range oc.groupOf(a) {
			a.met = append(a.met, b.node)
			hasLeft := func(e Event) bool { return e.Left && e.Incarnation == b.node.incarnation() }
			if slices.ContainsFunc(a.node.events(EvMember), hasLeft) {
				oc.t.Errorf("left: %s was told that %s has shut down gracefully, but it runs", a.name, b.name)
			}
		}
	}
}

// problem returns why the nodes are not one cluster, or "".
func (oc *operatedCluster) problem() string {
	for _, a := range oc.machines {
		if a.node == nil {
			continue
		}
		for _, e := range a.node.events(EvConflict) {
			if e.Yield {
				oc.t.Fatalf("%v had to yield its name: %v", a.name, e.Text)
			}
			if !a.hasHadTwin {
				oc.t.Fatalf("%v reported an unexpected name conflict: %v", a.name, e.Text)
			}
		}

		for _, b := range oc.groupOf(a)[1:] {
			if !a.node.joined() || !a.node.sees(b.name, b.node.incarnation()) {
				return fmt.Sprintf("%s (joined: %v) lacks %s", a.name, a.node.joined(), b.name)
			}
		}
	}
	return ""
}

package swim

import (
	"cmp"
	"fmt"
	"net/netip"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"time"
)

// TestMain raises GOGC. Fleets allocate constantly but retain little, so this saves a fifth of the
// CPU time.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}

// long reports whether to run the cases with many nodes or hours of virtual time, which take
// CPU-minutes each.
func long() bool { return os.Getenv("KLEEBLATT_LONG") != "" }

// ledger records the membership events of one node and checks their consistency: a name alternates
// between alive and dead, has one incarnation at a time, and its incarnations only increase.
type ledger struct {
	mu      sync.Mutex
	entries map[string]*entry
	deaths  []string // names reported dead, in order
	count   map[EventKind]int
	joined  bool
	alone   bool
	wrong   []string
}

type entry struct {
	incarnation Incarnation
	addr        string
	alive, left bool
}

func (l *ledger) hear(e Event) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.count[e.Kind]++
	switch e.Kind {
	case EvMember:
		l.member(e)
	case EvJoined:
		l.joined = true
		l.alone = e.Alone
	case EvConflict:
		l.wrong = append(l.wrong, e.Text)
	}
}

func (l *ledger) member(e Event) {
	m := l.entries[e.Name]
	if m == nil {
		m = &entry{}
		l.entries[e.Name] = m
	}

	odd := func(what string) {
		l.wrong = append(l.wrong, fmt.Sprintf("%s: %s: reported %v for incarnation %v, after %v for %v",
			e.Name, what, e.Alive, e.Incarnation, m.alive, m.incarnation))
	}
	switch {
	case e.Alive && m.alive && e.Incarnation != m.incarnation:
		odd("two lives at once")
	case e.Alive && e.Incarnation.Less(m.incarnation):
		odd("an older life after a newer")
	case !e.Alive && m.incarnation != e.Incarnation:
		odd("the death of a life that did not live")
	case !e.Alive && !m.alive && (!e.Left || m.left):
		odd("a second death")
	}

	if !e.Alive && m.alive {
		l.deaths = append(l.deaths, e.Name)
	}
	*m = entry{incarnation: e.Incarnation, addr: e.Addr, alive: e.Alive, left: e.Left}
}

func (l *ledger) sees(name string, incarnation Incarnation, addr string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.entries[name]
	return m != nil && *m == entry{incarnation: incarnation, addr: addr, alive: true}
}

func (l *ledger) isDead(name string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.entries[name]
	return m == nil || !m.alive
}

// knows reports whether there was any member event for name.
func (l *ledger) knows(name string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.entries[name] != nil
}

// died returns the names reported dead since the last call.
func (l *ledger) died() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	d := l.deaths
	l.deaths = nil
	return d
}

func (l *ledger) heard(k EventKind) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.count[k]
}

// fleetNode is one named node of a fleet. Its process and its address can change.
type fleetNode struct {
	*Swim
	*ledger
	name, addr string
	begun      Incarnation
	down       bool
}

// fleet is a cluster on an in-memory network.
type fleet struct {
	t          *testing.T
	net        *memNet
	dns        *fakeDNS
	seeds      []string
	fleetNodes []*fleetNode
	key        []byte
	calm       time.Duration // Config.intervalScale
}

// newFleet returns an empty cluster. Its first nodes will be the seeds of all nodes, each with its
// own DNS name.
func newFleet(t *testing.T, net *memNet, seeds int) *fleet {
	f := &fleet{t: t, net: net, dns: &fakeDNS{hosts: map[string][]netip.Addr{}}}
	for i := range seeds {
		f.seeds = append(f.seeds, fmt.Sprintf("seed%d.example:7946", i))
	}
	return f
}

// launch starts count nodes, three of them seeds, and waits until they see each other.
func launch(t *testing.T, net *memNet, subnet, count int) *fleet {
	t.Helper()
	f := newFleet(t, net, 3)
	f.add(subnet, count)
	f.allSee(joinBound)
	return f
}

// add starts count nodes at once in 10.SUBNET.0.0/16.
func (f *fleet) add(subnet, count int) {
	for i := range count {
		s := &fleetNode{
			name: fmt.Sprintf("n%d-%d", subnet, i),
			addr: fmt.Sprintf("10.%d.%d.%d:7946", subnet, i/250, 1+i%250),
		}
		f.fleetNodes = append(f.fleetNodes, s)
		f.name(s)
	}

	for _, s := range f.fleetNodes[len(f.fleetNodes)-count:] {
		f.boot(s)
	}
}

// name updates the DNS record of s, if it is a seed.
func (f *fleet) name(s *fleetNode) {
	if i := slices.Index(f.fleetNodes, s); i < len(f.seeds) {
		f.dns.set(fmt.Sprintf("seed%d.example", i), netip.MustParseAddrPort(s.addr).Addr())
	}
}

// boot starts the node with a new, higher incarnation.
func (f *fleet) boot(s *fleetNode) {
	f.t.Helper()
	s.ledger = &ledger{entries: map[string]*entry{}, count: map[EventKind]int{}}
	s.begun = Incarnation{Epoch: max(uint64(time.Now().UnixMilli()), s.begun.Epoch+1), Nonce: 7}

	n, err := New(Config{
		Name: s.name, BindAddr: s.addr, Seeds: f.seeds, Key: f.key,
		Tags:    Tags{Incarnation: s.begun, LinkAddr: ":7947", Proto: 1},
		Digest:  func() []byte { return make([]byte, 32) },
		OnEvent: s.hear, transport: f.net.listen(s.addr), dnsResolver: f.dns, intervalScale: f.calm,
	})
	if err != nil {
		f.t.Fatal(err)
	}

	s.Swim = n
	s.down = false
	f.t.Cleanup(func() { n.Shutdown() })
}

// kill stops the node without a graceful leave.
func (f *fleet) kill(s *fleetNode) {
	f.ledgers()
	s.Shutdown()
	s.down = true
}

// move changes the address of a stopped node, and its DNS record if it is a seed.
func (f *fleet) move(s *fleetNode, addr string) {
	s.addr = addr
	f.name(s)
}

func (f *fleet) up() []*fleetNode {
	return slices.DeleteFunc(slices.Clone(f.fleetNodes), func(s *fleetNode) bool { return s.down })
}

// unseen returns a pair in which a lacks the current incarnation and address of b, or nil, nil if
// all views are correct.
func unseen(fleetNodes []*fleetNode) (a, b *fleetNode) {
	for _, a := range fleetNodes {
		for _, b := range fleetNodes {
			if a != b && !a.sees(b.name, b.begun, b.addr) {
				return a, b
			}
		}
	}
	return nil, nil
}

// allSee waits until all running nodes have a correct view of each other, and returns the time
// taken.
func (f *fleet) allSee(within time.Duration) time.Duration {
	f.t.Helper()
	began := time.Now()
	fleetNodes := f.up()

	for {
		a, b := unseen(fleetNodes)
		if a == nil {
			return time.Since(began)
		}
		if time.Since(began) > within {
			f.t.Fatalf("after %v, %s still has no correct view of %s", within, a.name, b.name)
		}
		pass(50 * time.Millisecond)
	}
}

// await polls in virtual time until ok returns true, and returns the time taken.
func (f *fleet) await(within time.Duration, what string, ok func() bool) time.Duration {
	f.t.Helper()
	began := time.Now()
	eventually(f.t, within, what, ok)
	return time.Since(began)
}

// ledgers fails the test if any node has received inconsistent events.
func (f *fleet) ledgers() {
	f.t.Helper()
	for _, s := range f.fleetNodes {
		if s.ledger == nil {
			continue
		}

		s.ledger.mu.Lock()
		if len(s.wrong) > 0 {
			f.t.Errorf("%s received %d inconsistent events, the first: %s", s.name, len(s.wrong), s.wrong[0])
			s.wrong = nil
		}
		s.ledger.mu.Unlock()
	}
}

// died returns a sorted "A lost B" for each death reported since the last call.
func (f *fleet) died() (list []string) {
	for _, s := range f.fleetNodes {
		for _, d := range s.died() {
			list = append(list, s.name+" lost "+d)
		}
	}
	slices.SortFunc(list, cmp.Compare)
	return list
}

func addrs(fleetNodes []*fleetNode) (list []string) {
	for _, s := range fleetNodes {
		list = append(list, s.addr)
	}
	return list
}

// bytes returns the number of bytes that each node has sent.
func (f *fleet) bytes() (list []int64) {
	for _, s := range f.fleetNodes {
		list = append(list, f.net.bytes(s.addr))
	}
	return list
}

package swim

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
)

// Swim is the local node's membership agent. It is safe for concurrent use.
type Swim struct {
	cfg    Config
	log    *libraryLog
	serf   *serf.Serf
	self   netip.AddrPort
	events chan serf.Event // serf → drain
	box    *mailbox
	lookup resolver

	ctx    context.Context // ends rejoin and speak
	cancel context.CancelFunc
	told   chan struct{} // ends deliver
	work   sync.WaitGroup
	talk   sync.WaitGroup

	ring    *memberlist.Keyring // nil: gossip is neither encrypted nor authenticated
	yielded atomic.Bool         // a rival was first: say nothing more under this name

	mu         sync.Mutex
	tags       tags   // what we are to say of ourselves
	said       tags   // what serf has been given
	head       uint64 // newest version to tell
	toTell     bool   // head has not been told
	members    map[string]*member
	known      []netip.AddrPort // of an earlier run
	rivals     map[Life]rival   // by the life that they were born with
	seen       bool             // the last exchange still knew a ghost of ours elsewhere
	gone       bool             // a member has gone since rejoin looked for missing ones
	apart      int              // answers to probes in a row whose view differs from ours
	apartFrom  string           // the last of them
	alone      bool             // Alone was reported, and no member has answered since
	toldJoined bool             // EvJoined has been told
	over       bool             // Shutdown was called

	refused map[netip.AddrPort]refusal // at most one for each of seedsMax and knownMax addresses

	// Of other clusters, see foreign.go.
	list atomic.Pointer[memberlist.Memberlist] // for delegates, which may be called before serf is there
	// processes, by the life that they were born with, and when that was found out
	foreign map[Life]time.Time
	shunned map[netip.AddrPort]time.Time // where one of them was met
	doubles map[string]clash             // names that may have two processes, at most rivalsMax
	// when two living processes were last met that have one name, not ours
	doubled time.Time
	// who had our name in the cluster that we asked, before we have joined any
	taken       *rival
	foreignTold time.Time
	away        []target          // seeds and former members that were not alive at the last attempt
	silent      []string          // seeds without a node, see silent.go
	unusable    map[string]string // why a seed did not resolve

	bound     netip.AddrPort               // what gossip listens on
	strangers atomic.Uint64                // how often we were told of another process
	echo      map[netip.AddrPort]time.Time // addresses at which we met only ourselves, see isSelf

	speakUp chan struct{} // one token: tags or head changed
	joinUp  chan struct{} // one token: something for rejoin
	keepUp  chan struct{} // one token: members have changed
}

// member is what drain knows of another node.
type member struct {
	tags  tags
	addr  netip.AddrPort
	alive bool
	left  bool
	lost  time.Time // when it was found not to be alive any more
	stale bool      // another life than this one answered the last probe
	claim *member   // an older life under this name, of which there was a word but no answer yet
	// it was thought dead, or had another life: it may have come by a single packet, and know no other member
	back bool
}

// New starts gossiping. It returns an error if the configuration is invalid or the address cannot
// be bound. All later problems are reported through [Config.OnEvent].
func New(cfg Config) (*Swim, error) {
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("swim: %w", err)
	}
	if cfg.reconnectTimeout == 0 {
		cfg.reconnectTimeout = reconnectTimeout
	}
	if cfg.AloneAfter == 0 {
		cfg.AloneAfter = AloneAfter
	}
	cfg.calm = max(1, cfg.calm)
	cfg.Seeds = slices.Clone(cfg.Seeds)
	n := &Swim{
		cfg: cfg, log: newLibraryLog(cfg.Log), lookup: cfg.lookup,
		events: make(chan serf.Event, eventChLen), box: newMailbox(), told: make(chan struct{}),
		members: map[string]*member{}, rivals: map[Life]rival{}, refused: map[netip.AddrPort]refusal{},
		foreign: map[Life]time.Time{}, shunned: map[netip.AddrPort]time.Time{}, doubles: map[string]clash{}, echo: map[netip.AddrPort]time.Time{},
		speakUp: make(chan struct{}, 1), joinUp: make(chan struct{}, 1), keepUp: make(chan struct{}, 1),
	}
	if n.lookup == nil {
		n.lookup = systemResolver{}
	}
	n.known = parseKnown(cfg.Known)
	n.tags = tags{Tags: cfg.Tags, born: cfg.Tags.Life, joined: len(cfg.Seeds) == 0 && len(n.known) == 0}
	n.said = n.tags
	sc, err := n.cfg.serfConfig(n)
	if err != nil {
		return nil, fmt.Errorf("swim: %w", err)
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	drained := make(chan struct{})
	serfOver := make(chan struct{})
	go func() { n.drain(serfOver); close(drained) }()
	if n.serf, err = n.createSerf(sc); err != nil {
		n.cancel()
		close(serfOver)
		<-drained
		return nil, fmt.Errorf("swim: %s cannot be used for gossip: %w: stop the process that uses it, or "+
			"choose another address with --gossip", cfg.BindAddr, err)
	}
	n.list.Store(n.serf.Memberlist())
	me := n.serf.LocalMember()
	n.mu.Lock()
	n.self = addrPort(me.Addr, me.Port)
	n.mu.Unlock()
	n.talk.Go(func() { n.box.deliver(cfg.OnEvent, n.told) })
	n.work.Go(func() { <-n.serf.ShutdownCh(); close(serfOver); <-drained })
	n.work.Go(n.speak)
	n.work.Go(n.rejoin)
	if cfg.Keep != nil {
		n.work.Go(n.keep)
	}
	return n, nil
}

// Addr returns the advertised host:port. If BindAddr has port 0, it contains the port that was
// chosen.
func (n *Swim) Addr() string { return n.self.String() }

// SetTags replaces the node's tags. The change is broadcast asynchronously.
func (n *Swim) SetTags(t Tags) {
	n.mu.Lock()
	n.tags.Tags = t
	n.mu.Unlock()
	poke(n.speakUp)
}

// Announce broadcasts that the local table has reached version. Announcements are rate-limited, and
// only the latest one is sent.
func (n *Swim) Announce(version uint64) {
	n.mu.Lock()
	n.head, n.toTell = version, true
	n.mu.Unlock()
	poke(n.speakUp)
}

// Leave announces a graceful shutdown, so peers do not have to detect a failure. It blocks for up
// to about 2.5 s while the announcement spreads. Call Shutdown afterwards. After an EvConflict with
// Yield, Leave does nothing, because peers would attribute the announcement to the other process.
func (n *Swim) Leave() error {
	n.cancel()
	n.mu.Lock()
	over := n.over
	n.mu.Unlock()
	if over || n.yielded.Load() {
		return nil
	}
	return n.serf.Leave()
}

// Shutdown stops gossiping and waits for all goroutines to exit, which can take up to 4 s if joins
// are in flight. OnEvent is not called after it returns. It must not be called from OnEvent.
func (n *Swim) Shutdown() error {
	n.mu.Lock()
	over := n.over
	n.over = true
	n.mu.Unlock()
	if over {
		return nil
	}
	n.cancel()
	err := n.serf.Shutdown()
	n.work.Wait()
	close(n.told)
	n.talk.Wait()
	return err
}

func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

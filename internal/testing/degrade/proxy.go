package degrade

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Pair maps a TCP and UDP listen address to the address behind the proxy. Both
// are HOST:PORT. Port 0 in Listen selects a free port.
type Pair struct{ Listen, To string }

// Options configures a Proxy.
type Options struct {
	Profile Profile
	Seed    uint64
	Pairs   []Pair // all pairs share one link's bottleneck, outages and clogs
}

// Stats holds a proxy's traffic counters, indexed by direction: There or Back.
type Stats [2]struct {
	Connections uint64 // accepted TCP connections; counted only in There
	Bytes       uint64 // TCP bytes forwarded
	Datagrams   uint64 // datagrams received
	// lost or duplicated by the profile; dropped at a proxy limit or for an unreachable address
	Lost, Twice, Dropped uint64
}

// counters is the atomic form of one direction of Stats.
type counters struct{ connections, bytes, datagrams, lost, twice, dropped atomic.Uint64 }

// Proxy is an impaired link. Its methods are safe for concurrent use.
type Proxy struct {
	opt     Options
	gates   []gate
	counted [2]counters
	work    sync.WaitGroup
	began   time.Time // time 0 of the link; set by Serve

	mu    sync.Mutex // guards lines and all flows
	lines [2]*line
}

// gate holds the listening sockets of one Pair.
type gate struct {
	number int
	to     string
	tcp    net.Listener
	udp    net.PacketConn
}

// Listen binds all addresses. The caller must call Serve, which closes them
// when it returns.
func Listen(opt Options) (*Proxy, error) {
	if err := opt.Profile.Check(); err != nil {
		return nil, fmt.Errorf("profile %s: %w", opt.Profile.Name, err)
	}
	if len(opt.Pairs) == 0 {
		return nil, errors.New("no listen address was given")
	}
	p := &Proxy{opt: opt}
	p.lines = newLines(&p.opt.Profile, opt.Seed)
	for i, pair := range opt.Pairs {
		if _, _, err := net.SplitHostPort(pair.To); err != nil {
			p.shut()
			return nil, err
		}
		g, err := bind(i, pair)
		if err != nil {
			p.shut()
			return nil, err
		}
		p.gates = append(p.gates, g)
	}
	return p, nil
}

// maxBinds is the number of attempts to find a port that is free for both TCP
// and UDP.
const maxBinds = 16

func bind(number int, pair Pair) (gate, error) {
	_, port, err := net.SplitHostPort(pair.Listen)
	for range maxBinds {
		var tcp net.Listener
		tcp, err = net.Listen("tcp", pair.Listen)
		if err != nil {
			return gate{}, err
		}
		var udp net.PacketConn
		udp, err = net.ListenPacket("udp", tcp.Addr().String())
		if err == nil {
			return gate{number, pair.To, tcp, udp}, nil
		}
		tcp.Close()
		if port != "0" {
			break
		}
	}
	return gate{}, err
}

// Addr returns the listen address of pair i.
func (p *Proxy) Addr(i int) string { return p.gates[i].tcp.Addr().String() }

// Stats returns the current counters.
func (p *Proxy) Stats() (s Stats) {
	for d := range p.counted {
		c := &p.counted[d]
		x := &s[d]
		x.Connections, x.Bytes, x.Datagrams = c.connections.Load(), c.bytes.Load(), c.datagrams.Load()
		x.Lost, x.Twice, x.Dropped = c.lost.Load(), c.twice.Load(), c.dropped.Load()
	}
	return s
}

// Serve forwards traffic until ctx ends, and then closes all sockets. It must
// be called only once.
func (p *Proxy) Serve(ctx context.Context) {
	p.began = time.Now()
	for _, g := range p.gates {
		p.work.Go(func() { p.accept(ctx, g) })
		p.work.Go(func() { p.packets(ctx, g) })
	}
	<-ctx.Done()
	p.shut()
	p.work.Wait()
}

func (p *Proxy) shut() {
	for _, g := range p.gates {
		g.tcp.Close()
		g.udp.Close()
	}
}

func (p *Proxy) flow(kind string, pair, number int, d Direction) *flow {
	return newFlow(p.lines[d], p.opt.Seed, fmt.Sprintf("%s %d", kind, pair), number, d)
}

// decide calls ask with the current link time, under the lock. It also returns
// the link's time 0.
func decide[T any](p *Proxy, ask func(now time.Duration, n int) T, n int) (T, time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Since(p.began)
	return ask(now, n), p.began
}

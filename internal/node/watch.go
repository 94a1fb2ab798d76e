package node

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"slices"
	"sync"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/admin"
	"kleeblatt/internal/alarm"
	"kleeblatt/internal/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/timeline"
	"kleeblatt/transport"
)

// The watch looks at what an operator has to know, and keeps the alarms (package alarm). It does so once a second,
// and as soon as another node stands differently to this one. It has a goroutine of its own, and asks the loops like
// the admin port.

const (
	watchEvery = time.Second
	// burstTime is how long the watch waits after a change: what follows from it comes at once, and is looked at
	// together with it.
	burstTime = 50 * time.Millisecond
	// joiningTime is how long a new member may take until it is linked, before that is an alarm.
	joiningTime = int64(5 * time.Second)
)

type watch struct {
	over    chan struct{} // closed to end it
	changed chan struct{} // holds one, see wake
	ended   sync.WaitGroup
	mu      sync.Mutex // guards what is below
	list    alarm.List
	record  record
	facts   alarm.Facts // of the last look
	certs   []alarm.Certificate
	reload  string    // why the last one changed nothing
	read    time.Time // when the configuration that is in force was read
}

// refusedByLimit says how many clients were turned away, by the limit that was reached, in words for people.
func refusedByLimit(t *transport.Stats, crowded, realms uint64) []alarm.Count {
	return []alarm.Count{
		{Label: "limits.connections", Value: t.Refused[transport.RefusedConnections]},
		{Label: "limits.connections_per_address", Value: t.Refused[transport.RefusedAddress]},
		{Label: "the limit of open files", Value: t.Refused[transport.RefusedDescriptors]},
		{Label: "the limit of sessions of a role or realm", Value: crowded},
		{Label: "limits.input_total", Value: t.Refused[transport.RefusedInput]},
		{Label: route.LimitRealms.String(), Value: realms},
	}
}

// startWatch begins to look; endWatch ends it, and has to come before the loops end.
func (n *Node) startWatch() {
	w := &n.watch
	w.over = make(chan struct{})
	w.mu.Lock() // the admin port is open already
	w.certs, w.read = certificatesOf(&n.cfg), time.Now()
	w.mu.Unlock()
	w.ended.Go(func() {
		t := time.NewTicker(watchEvery)
		defer t.Stop()
		n.tick(0)
		for ticks := 1; ; {
			n.look()
			select {
			case <-t.C:
				n.tick(ticks)
				ticks++
			case <-w.changed:
				time.Sleep(burstTime)
			case <-w.over:
				return
			}
		}
	})
}

// tick does what is due only now and then, however often the watch looks.
func (n *Node) tick(ticks int) {
	if ticks%int(timeline.Interval/watchEvery) == 0 {
		n.measure()
	}
	if ticks%int(settingsEvery/watchEvery) == 0 {
		n.compareSettings(false)
	}
}

// wake has the watch look soon. It never blocks, and does nothing where no watch has begun.
func (w *watch) wake() {
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

func (n *Node) endWatch() {
	if n.watch.over != nil { // else the node could not start
		close(n.watch.over)
		n.watch.ended.Wait()
	}
}

// look takes the facts of now and tells the log of alarms that begin and end.
func (n *Node) look() {
	f := n.facts()
	w := &n.watch
	w.mu.Lock()
	f.Certificates, f.ReloadError = w.certs, w.reload
	began, ended := w.list.Look(f)
	w.record.look(&w.facts, &f, n.ready.Load(), began, ended)
	w.facts = f
	w.mu.Unlock()
	for _, a := range began {
		n.log.Warn(a.Text, "alarm", a.Name, "remedy", a.Remedy)
	}
	for _, a := range ended {
		n.log.Info("resolved: "+a.Text, "alarm", a.Name, "lasted", alarm.Duration(f.Now.Sub(a.Since)))
	}
}

// Alarms implements admin.Source.
func (n *Node) Alarms() (summary string, alarms []alarm.Alarm) {
	w := &n.watch
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.facts.Name == "" {
		return "The node is starting.", nil
	}
	return alarm.Summary(&w.facts, time.Now()), w.list.Alarms()
}

// ReloadFailed notes that a new configuration could not be used. The next one that can be ends the alarm.
func (n *Node) ReloadFailed(err error) {
	n.watch.mu.Lock()
	defer n.watch.mu.Unlock()
	n.watch.reload = err.Error()
}

// reloaded notes the configuration that is in force now.
func (w *watch) reloaded(now *config.Config) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.record.note(time.Now(), timeline.Info, "configuration reloaded")
	w.reload, w.certs, w.read = "", certificatesOf(now), time.Now()
}

// count tells metrics of the alarms, of the certificates and of the last reload.
func (w *watch) count(c *admin.Counters) {
	w.mu.Lock()
	defer w.mu.Unlock()
	open := map[string]uint64{}
	for _, a := range w.list.Alarms() {
		open[a.Name]++
	}
	for _, name := range alarm.Names() {
		c.AlarmsOpen = append(c.AlarmsOpen, admin.Count{Label: name, Value: open[name]})
	}
	for _, x := range w.certs {
		c.Certificates = append(c.Certificates, admin.Count{Label: x.Use, Value: uint64(max(0, x.Ends.Unix()))})
	}
	c.ReloadOK, c.ReloadedAt = w.reload == "", w.read
}

// facts are what the node knows now.
func (n *Node) facts() alarm.Facts {
	f := alarm.Facts{Now: time.Now(), Name: n.name}
	var crowded uint64
	var limits reached
	for i, h := range n.executors {
		h.ask(func() {
			s := h.worker.Stats()
			crowded += s.Crowded
			limits.addWorker(&s)
			f.Slow += s.SlowClosed + s.EventsDropped
			f.Plugins = h.countFailures(f.Plugins)
			if i == 0 {
				f.Nodes = h.cluster.watched(f.Now)
				limits.addCluster(h.cluster)
			}
		})
	}
	f.Ending = n.ready.Load().leaving && n.clients() == 0
	t := n.server.Stats()
	f.Refused = refusedByLimit(&t, crowded, limits.counts[route.LimitRealms])
	f.Limited, f.Budgets = limits.list(n), n.budgetFacts()
	f.Connections, f.ConnectionsMax = int(t.Connections), n.server.Room()
	f.Memory, f.MemoryMax = memory()
	f.LoginsThrottled, f.ThrottledAddress = n.throttle.Refused()
	f.TokenKeyFiles = n.keys.tokens.badKeyFiles()
	if n.swim != nil {
		f.SilentSeeds, f.UnusableSeeds, f.Advertised = n.swim.SilentSeeds(), n.swim.UnusableSeeds(), n.swim.Addr()
	}
	return f
}

// watched is how the other nodes stand to this one, in order of their names.
func (o *cluster) watched(wall time.Time) (out []alarm.Node) {
	now := o.h.loop.Now()
	for _, name := range slices.Sorted(maps.Keys(o.peers)) {
		p := o.peers[name]
		since := p.stateAt
		if p.silence.silent() {
			since = p.silence.since
		}
		x := alarm.Node{
			Name: p.name, State: p.stands(now), Since: wall.Add(-time.Duration(now - since)), Why: p.unlinked,
			Sessions: p.clients, ClockAhead: p.ahead, Differs: p.unlike,
			Advertised: p.reach.addr, NeverProbed: p.reach.neverProbed(now, len(o.peers)), NeverLinked: p.addressUntried(),
		}
		if p.asked() {
			x.Sessions = o.directory.Of(p.slot)
		}
		if x.State == alarm.Reached {
			x.Apart = o.apart(p)
		}
		out = append(out, x)
	}
	return out
}

// stands says how a node stands to this one.
func (p *peer) stands(now int64) alarm.State {
	switch {
	case p.silence.silent():
		return alarm.CutOff
	case p.asked():
		return alarm.Reached
	case p.state == gossip.Buried:
		return alarm.Left
	case !p.cut && !p.alive && !p.mayRejoin(now):
		return alarm.Forgotten
	case !p.cut && now-p.stateAt < joiningTime:
		return alarm.Joining
	case p.refused:
		return alarm.Crashed
	}
	return alarm.CutOff
}

// apart are the nodes that this one reaches and p does not reach directly. One that is suspect may be about to be
// lost to both.
func (o *cluster) apart(p *peer) (out []string) {
	near, known := o.relayPaths.Neighbours(p.name)
	if !known {
		return nil
	}
	for _, q := range o.places() {
		if q != nil && q != p && q.state == gossip.Reachable && !slices.Contains(near, q.name) {
			out = append(out, q.name)
		}
	}
	slices.Sort(out)
	return out
}

// certificatesOf says until when those of the configuration are valid: the first of a chain that ends counts.
func certificatesOf(cfg *config.Config) (out []alarm.Certificate) {
	for _, c := range []struct {
		use string
		tls *tls.Config
	}{{"cert", cfg.TLS}, {"link_cert", cfg.LinkTLS}} {
		if c.tls == nil || len(c.tls.Certificates) == 0 {
			continue
		}
		var ends time.Time
		for _, der := range c.tls.Certificates[0].Certificate {
			if x, err := x509.ParseCertificate(der); err == nil && (ends.IsZero() || x.NotAfter.Before(ends)) {
				ends = x.NotAfter
			}
		}
		if !ends.IsZero() {
			out = append(out, alarm.Certificate{Use: c.use, Ends: ends})
		}
	}
	return out
}

// memory is what the process has of the system, and what it may have; 0 if there is no limit.
func memory() (used, limit uint64) {
	most := memoryLimit()
	if most == 0 {
		return 0, 0
	}
	return memoryInUse(), uint64(most)
}

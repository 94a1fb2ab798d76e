package cluster

import (
	"slices"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/revocations"
)

// The roll knows only the nodes that this one or its peers have met. Another node may serve
// sessions at a silent seed, so rechecks and revocations list that address as unconfirmed in two
// cases:
//
//   - This node is alone, so no peer has sent it a roll.
//   - The seeds list all running nodes (Config.Disposable).

// departedSeedTimeout is how long a silent address counts as vacant after its node has shut down
// gracefully. That covers the usual lifetimes of DNS records. If it is listed for longer, another
// node may have started there.
const departedSeedTimeout = int64(2 * time.Minute)

// seedHost is the interface through which a seedList uses the cluster loop.
type seedHost interface {
	peer.Set
	Now() int64
	wasForgotten(name string) bool
	forgetAddress(nameOrAddr string) bool
	Forget(name string) bool
}

// seedList holds the addresses of the latest lookup of the seeds.
type seedList struct {
	host         seedHost
	isDisposable bool
	forgetAfter  time.Duration

	addrs      []listedSeed
	isAlone    bool
	aloneSince int64
}

// listedSeed is an address that the seeds list. Its state lasts until a lookup omits it.
type listedSeed struct {
	swim.SeedAddr       // Name stays when its member has left or was forgotten
	silentSince   int64 // when the address was first listed, or last responded or refused
	isDismissed   bool  // an operator has forgotten the address, and it has been silent since
	wasInFullList bool  // the last lookup that has not failed contained the address
}

func (s *listedSeed) isSilent() bool {
	return s.State == swim.SeedUntried || s.State == swim.SeedSilent
}

func (s *listedSeed) setState(state swim.SeedState, now int64) {
	if !s.isSilent() {
		s.silentSince = now
		s.isDismissed = false
	}
	s.State = state
}

func indexOfSeed(list []listedSeed, addr string) int {
	return slices.IndexFunc(list, func(a listedSeed) bool { return a.Addr == addr })
}

func (l *seedList) setAlone(isAlone bool) {
	l.isAlone = isAlone
	l.aloneSince = l.host.Now()
}

func (l *seedList) applyLookup(lookup *swim.SeedLookup) {
	next := make([]listedSeed, 0, len(lookup.Addrs))
	for _, found := range lookup.Addrs {
		a := listedSeed{silentSince: l.host.Now()}
		if i := indexOfSeed(l.addrs, found.Addr); i >= 0 {
			a = l.addrs[i]
		}
		if found.Name == "" && found.State != swim.SeedSelf && found.State != swim.SeedMember {
			found.Name = a.Name
		}

		a.setState(found.State, l.host.Now())
		a.SeedAddr = found
		a.wasInFullList = a.wasInFullList || !lookup.HasFailed
		next = append(next, a)
	}

	if l.isDisposable && lookup.HasFailed { // an outage of DNS does not show that a node has stopped
		for _, a := range l.addrs {
			if a.wasInFullList && indexOfSeed(next, a.Addr) < 0 {
				next = append(next, a)
			}
		}
	}
	l.addrs = next
}

// applyMembershipEvent keeps the addresses current between two lookups.
func (l *seedList) applyMembershipEvent(e *swim.Event) {
	i := indexOfSeed(l.addrs, e.Addr)
	if i < 0 {
		return
	}

	switch a := &l.addrs[i]; {
	case a.State == swim.SeedSelf: // the event is about the previous owner of this node's address
		return
	case e.Alive:
		a.Name = e.Name
		a.setState(swim.SeedMember, l.host.Now())
	case a.Name == e.Name && a.State == swim.SeedMember:
		a.setState(swim.SeedUntried, l.host.Now())
	}
}

// hasDeparted reports whether the seeds merely lag behind the graceful shutdown of the node at an
// address.
func (l *seedList) hasDeparted(a *listedSeed) bool {
	p, isKnown := l.host.PeerInfo(a.Name)
	return isKnown && p.State == gossip.Tombstoned && l.host.Now()-p.HiddenAt < departedSeedTimeout
}

// mayHideNode reports whether a node that this one cannot query may be running at an address.
func (l *seedList) mayHideNode(a *listedSeed) bool {
	if p, isKnown := l.host.PeerInfo(a.Name); !a.isSilent() || a.isDismissed || (isKnown && p.Routed()) {
		return false
	}
	if l.isDisposable { // a forgotten node counts again, because the seeds show that it is running
		return !l.hasDeparted(a)
	}

	hasExpired := l.forgetAfter > 0 && l.host.Now() >= max(a.silentSince, l.aloneSince)+int64(l.forgetAfter)
	return l.isAlone && !hasExpired && !a.IsForgotten && !l.host.wasForgotten(a.Name)
}

// unconfirmed returns the addresses that rechecks and revocations have to report. It omits those of
// the nodes that they report by name.
func (l *seedList) unconfirmed() (addrs []string) {
	for i := range l.addrs {
		if a := &l.addrs[i]; l.mayHideNode(a) && !slices.Contains(l.host.MissingNodes(), a.Name) {
			addrs = append(addrs, a.Addr)
		}
	}
	return addrs
}

// withUnconfirmed returns a function that adds the addresses which are unconfirmed now to a result,
// and then calls done. A node that joins in between has not received the request.
func (l *seedList) withUnconfirmed(done func(revocations.Result)) func(revocations.Result) {
	addrs := l.unconfirmed()
	return func(r revocations.Result) {
		r.Unconfirmed = append(r.Unconfirmed, addrs...)
		slices.Sort(r.Unconfirmed)
		done(r)
	}
}

// dismiss stops waiting for a silent address, or for all those of a seed, and for the absent nodes
// that have them. It reports whether there are any such addresses.
func (l *seedList) dismiss(addrOrSeed string) (found bool) {
	for i := range l.addrs {
		a := &l.addrs[i]
		isNamed := a.Addr == addrOrSeed || a.Seed == addrOrSeed
		if !isNamed || !a.isSilent() || (!l.isAlone && !l.isDisposable) {
			continue
		}

		found = true
		a.isDismissed = true
		if slices.Contains(l.host.MissingNodes(), a.Name) {
			l.host.Forget(a.Name)
		}
		if !l.isDisposable {
			l.host.forgetAddress(a.Addr) // the data directory keeps that across a restart
		}
	}
	return found
}

// addToReport fills in the fields about the seeds.
func (l *seedList) addToReport(r *Report) {
	r.IsDisposable = l.isDisposable
	if !l.isDisposable {
		r.AwaitedSeeds = l.unconfirmed()
		return
	}

	for i := range l.addrs {
		switch a := &l.addrs[i]; {
		case l.mayHideNode(a):
			r.AwaitedSeeds = append(r.AwaitedSeeds, a.Addr)
		case l.hasDeparted(a):
			r.DepartedSeeds = append(r.DepartedSeeds, a.Addr)
		}
	}
}

// seedsHost adapts a Cluster to seedHost and unlistedHost.
type seedsHost struct{ *Cluster }

func (h seedsHost) wasForgotten(name string) bool {
	for forgotten := range h.roll().ForgottenNodes {
		if forgotten == name {
			return true
		}
	}
	return false
}

// mayForget is false during a drain, because platforms remove a node from the list when they stop
// it, and its peers decide.
func (h seedsHost) mayForget() bool { return h.membership.hasJoined && !h.host.IsShuttingDown() }

func (h seedsHost) forgetAddress(nameOrAddr string) bool { return h.addresses.forget(nameOrAddr) }

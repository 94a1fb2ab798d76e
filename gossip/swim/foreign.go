package swim

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/serf/serf"
)

// Two clusters whose nodes have the same names, as those of a test and a customer may have, must not become
// one by a wrong seed: of each name one node would end, with its clients. Several names that two living
// processes have at a time say that the other one is another cluster; so does one, if one of the two clusters
// has no other node, unless both know of a third process that was a member of both. An exchange with another
// cluster is refused, by both ends.

// foreignFor is how long a verdict about another cluster counts. After that its nodes may have other names,
// or one of the two clusters may be gone.
const foreignFor = time.Minute

// clashesAsked bounds the names of which it is asked whether both processes live: two are enough for the
// verdict, and some may be ghosts.
const clashesAsked = 8

var (
	errForeign = errors.New("it belongs to another cluster that uses the same node names")
	errTaken   = errors.New("a node with this name is already running there")
)

// clash is a name that two processes have: one that we know, perhaps ourselves, and one of whom we are told.
type clash struct {
	name   string
	ours   netip.AddrPort // the zero value for ourselves
	theirs rival
}

func (c clash) isOurs() bool { return !c.ours.IsValid() }

// examine refuses the membership of another cluster. It is called with all members that the other end of an
// exchange has.
func (n *Swim) examine(list []*serf.Member) error {
	n.mu.Lock()
	clashes, alone, known := n.clashes(list)
	joined := n.tags.joined
	n.mu.Unlock()
	if known {
		return errForeign
	}
	mine := !joined && slices.ContainsFunc(clashes, clash.isOurs)
	if len(clashes) == 0 || len(clashes) == 1 && !alone && !mine {
		return nil // one of the two ends, see settleRivals
	}
	clashes = n.living(clashes)
	if i := slices.IndexFunc(clashes, clash.isOurs); i >= 0 && !joined {
		n.mu.Lock()
		n.taken = &clashes[i].theirs // perhaps another seed leads to where we belong
		n.mu.Unlock()
		return errTaken
	}
	if len(clashes) == 0 || len(clashes) == 1 && !alone {
		return nil
	}
	n.refuseCluster(list, clashes)
	return errForeign
}

// clashes lists the names that we know and under which others know another process. alone says that one of
// the two sides has no other name. known says that this was found to be another cluster a moment ago. n.mu is
// held.
func (n *Swim) clashes(list []*serf.Member) (found []clash, alone, known bool) {
	theirs := 0
	for _, sm := range list {
		t, err := parseTags(sm.Tags)
		if err != nil || !ValidName(sm.Name) || sm.Status == serf.StatusLeft {
			continue
		}
		theirs++
		addr := addrPort(sm.Addr, sm.Port)
		c := clash{name: sm.Name, theirs: rival{tags: t, addr: addr}}
		born := n.tags.born
		if sm.Name != n.cfg.Name {
			m := n.members[sm.Name]
			if m == nil {
				continue
			}
			born, c.ours = m.tags.born, m.addr
			if !m.alive && born != t.born {
				continue
			}
		}
		switch {
		case born == t.born:
			return nil, false, false // a member of both: one cluster that was cut
		case !t.joined, addr == c.ours, c.isOurs() && addr == n.self:
			continue // it gives way, or was started again
		}
		known = known || time.Since(n.foreign[t.born]) < foreignFor
		if len(found) < clashesAsked {
			found = append(found, c)
		}
	}
	return found, len(found) == theirs || len(found) == 1+n.aliveCount(), known
}

// living keeps the names whose two processes both answer.
func (n *Swim) living(clashes []clash) []clash {
	both := make([]bool, len(clashes))
	var asked sync.WaitGroup
	for i, c := range clashes {
		asked.Go(func() {
			both[i] = n.answers(c.name, c.theirs.addr) && (c.isOurs() || n.answers(c.name, c.ours))
		})
	}
	asked.Wait()
	left := clashes[:0]
	for i, c := range clashes {
		if both[i] {
			left = append(left, c)
		}
	}
	return left
}

// answers asks whether a node of that name runs there.
func (n *Swim) answers(name string, addr netip.AddrPort) bool {
	list := n.list.Load()
	for range rivalPings {
		if list == nil || n.ctx.Err() != nil {
			return false
		}
		if _, err := list.Ping(name, net.UDPAddrFromAddrPort(addr)); err == nil {
			return true
		}
	}
	return false
}

// refuseCluster notes that the members of a list are another cluster's, but for those that we know ourselves,
// and says so.
func (n *Swim) refuseCluster(list []*serf.Member, clashes []clash) {
	n.mu.Lock()
	defer n.mu.Unlock()
	var names, both []string
	for _, c := range clashes {
		n.noteForeign(c.theirs.tags.born)
		names = append(names, c.name)
	}
	for _, sm := range list {
		if t, err := parseTags(sm.Tags); err == nil && !slices.Contains(names, sm.Name) && ValidName(sm.Name) {
			n.noteForeign(t.born)
			both = append(both, fmt.Sprintf("%s at %s", sm.Name, addrPort(sm.Addr, sm.Port)))
		}
	}
	n.tellForeign(clashes[0].theirs.addr, names, both)
}

// tellForeign tells of another cluster, not more often than of other refusals. n.mu is held.
func (n *Swim) tellForeign(at netip.AddrPort, names, others []string) {
	if time.Since(n.foreignTold) < refusedAgain {
		return
	}
	n.foreignTold = time.Now()
	slices.Sort(names)
	text := fmt.Sprintf("found another cluster at %s that uses the same node names (%s). Both clusters keep "+
		"running, and this node ignores the other one. In each cluster, remove the other's addresses "+
		"from --join and the seed files, and give each cluster its own --cluster-key-file",
		at, some3(names))
	if len(others) > 0 {
		slices.Sort(others)
		text += "; a node that knows both clusters may have wrong seeds: " + some3(others)
	}
	n.box.put(Event{Kind: EvRefused, Addr: at.String(), Text: text})
}

// some3 names the first few.
func some3(list []string) string {
	const most = 3
	if len(list) > most {
		return strings.Join(list[:most], ", ") + fmt.Sprintf(" and %d more", len(list)-most)
	}
	return strings.Join(list, ", ")
}

// foreignMax bounds the processes that are remembered as another cluster's: more than a full mesh has.
const foreignMax = 1024

// noteForeign remembers for a while that a process belongs to another cluster. n.mu is held.
func (n *Swim) noteForeign(born Life) {
	now := time.Now()
	maps.DeleteFunc(n.foreign, func(_ Life, at time.Time) bool { return now.Sub(at) >= foreignFor })
	if len(n.foreign) < foreignMax {
		n.foreign[born] = now
	}
}

// isForeign says that a process belongs to another cluster. n.mu is held.
func (n *Swim) isForeign(born Life) bool {
	at, ok := n.foreign[born]
	return ok && time.Since(at) < foreignFor
}

// double notes a name under which gossip tells of another process than the one that we hold alive. n.mu is
// held.
func (n *Swim) double(name string, t tags, addr netip.AddrPort) {
	m := n.members[name]
	if m == nil || !m.alive || m.tags.born == t.born || m.addr == addr || !t.joined || !m.tags.joined {
		return
	}
	if _, known := n.doubles[name]; !known && len(n.doubles) < rivalsMax {
		n.doubles[name] = clash{name: name, ours: m.addr, theirs: rival{tags: t, addr: addr}}
		poke(n.joinUp)
	}
}

// settleDoubles finds out which of the names that were noted two living processes have, and does not ask at
// their addresses for a while.
func (n *Swim) settleDoubles() {
	n.mu.Lock()
	list := slices.Collect(maps.Values(n.doubles))
	clear(n.doubles)
	n.mu.Unlock()
	if len(list) == 0 {
		return
	}
	list = n.living(list)
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range list {
		n.doubled = time.Now()
		n.shunned[c.theirs.addr] = n.doubled
		if len(list) > 1 {
			n.noteForeign(c.theirs.tags.born)
		}
	}
	if len(list) > 0 && time.Since(n.foreignTold) >= refusedAgain {
		n.foreignTold = time.Now()
		c := list[0]
		n.box.put(Event{Kind: EvRefused, Addr: c.theirs.addr.String(), Text: fmt.Sprintf(
			"two nodes are named %q, at %s and at %s, and this node accepts only the first. If they belong "+
				"to different clusters, remove the other cluster's addresses from --join and the seed files. "+
				"Otherwise give one of them a different --name", c.name, c.ours, c.theirs.addr)})
	}
}

// shuns says that another cluster was met at an address a moment ago. n.mu is held.
func (n *Swim) shuns(addr netip.AddrPort) bool {
	at, ok := n.shunned[addr]
	if ok && time.Since(at) >= foreignFor {
		delete(n.shunned, addr)
		return false
	}
	return ok
}

// twoClusters says that a living rival is another cluster's: it is not the only name that both have, or we
// know one other node at most, which may be the very one that ties two clusters together.
func (n *Swim) twoClusters(r rival) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.tags.joined || !r.tags.joined || time.Since(n.doubled) >= foreignFor && n.aliveCount() > 1 {
		return false
	}
	n.noteForeign(r.tags.born)
	n.tellForeign(r.addr, []string{n.cfg.Name}, nil)
	return true
}

package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
)

// stateLoad retains events, clears them and revokes users. A write is secured once kleeblatt wait
// has begun after its acknowledgement, and has succeeded while the process that acknowledged it was
// still present or had stopped in good order. From then on, every node that serves clients must
// return that write or a later one.
type stateLoad struct {
	run         *storageRun
	topics      [][]*stateWrite // the writes to each topic, in order
	revocations []*stateWrite   // by the number of the user
	unsettled   []*stateWrite   // the writes that may still be secured
}

// stateWrite is a retained publication, a clear or a revocation.
type stateWrite struct {
	value              int // the payload of a publication, which counts the topic's writes from 1; otherwise 0
	process            *process
	ackedAt, securedAt int64 // never until then
}

func (l *stateLoad) start(interval time.Duration) {
	r := l.run
	w := l.run.world
	w.repeat(interval, func() {
		if s := r.siteForClient(nil); s != nil && r.isLoaded {
			l.write(s)
		}
	})
	w.repeat(4*interval, func() { l.checkServingNode(r.siteForClient(nil)) })
}

// write sends a random write to a node, in a session of its own.
func (l *stateLoad) write(s *site) {
	w := s.world
	x := &stateWrite{process: s.process, ackedAt: never, securedAt: never}
	l.unsettled = append(l.unsettled, x)

	send := func(realm string, t wamp.MessageType, fields string, args ...any) {
		c := w.connectJSON(s, realm)
		w.logf("%v gets the write "+fields, append([]any{s.process}, args...)...)
		c.request(func(reply []any) {
			c.conn.close()
			if reply[0] != float64(wamp.Error) {
				x.ackedAt = w.now
			}
		}, t, fields, args...)
	}

	if w.withProbability(0.15) && s.clockSkew.Abs() < durationAboveMaxClockSkew {
		send(tokenRealm, wamp.Call, `{},%q,["banned%d"]`, wamp.ProcedureRevokeUser, len(l.revocations))
		l.revocations = append(l.revocations, x)
		return
	}

	i := l.writableTopic(s.process)
	l.topics[i] = append(l.topics[i], x)
	if len(l.topics[i]) > 1 && w.withProbability(0.3) {
		send(storageRealm, wamp.Call, `{},%q,["%s%d"]`, wamp.ProcedureRetainedClear, stateTopicPrefix, i)
		return
	}

	x.value = len(l.topics[i])
	send(storageRealm, wamp.Publish, `{"acknowledge":true,"retain":true},"%s%d",[%d]`, stateTopicPrefix, i, x.value)
}

// writableTopic returns a topic whose last write the process must have, so that the next one wins
// whatever the clocks. It may add a topic.
func (l *stateLoad) writableTopic(p *process) int {
	for range min(len(l.topics)/2, 8) {
		i := l.run.world.random.IntN(len(l.topics))
		last := l.topics[i][len(l.topics[i])-1]
		hasSingleFaults := l.run.faults[0].losses == nil
		if last.securedAt != never && (last.process == p || hasSingleFaults) {
			return i
		}
	}

	l.topics = append(l.topics, nil)
	return len(l.topics) - 1
}

// secure records a success of kleeblatt wait.
func (l *stateLoad) secure(result *waitResult) {
	hasSingleFaults := l.run.faults[0].losses == nil
	if hasSingleFaults && len(result.processes) < l.run.countHosts((*storageHost).isRunning) {
		return // the verdict does not cover a node that the others have forgotten
	}

	l.unsettled = slices.DeleteFunc(l.unsettled, func(x *stateWrite) bool {
		isCovered := slices.Contains(result.processes, x.process) || (hasSingleFaults && x.process.shutdownComplete)
		if x.ackedAt < result.beganAt && isCovered {
			x.securedAt = l.run.world.now
		}
		return x.securedAt != never || x.process.hasExited
	})
}

// checkServingNode checks the retained events and one revocation on a site, which may be nil. It
// does nothing while faults overlap, because a node may then serve without having met its peers.
func (l *stateLoad) checkServingNode(s *site) {
	if s == nil || l.run.faults[0].losses != nil {
		return
	}

	f := l.run.currentFault()
	wasSilent := f.silentHost == l.run.hostAt(s) && f.safeAt == never
	if !wasSilent || !l.run.mayHaveForgotten(f) {
		l.checkRetained(s) // a forgotten node withholds them while it returns
	}

	if n := len(l.revocations); n > 0 {
		l.checkRevoked(s, s.world.random.IntN(n))
	}
}

// checkAllNodes checks all secured writes on all nodes.
func (l *stateLoad) checkAllNodes() {
	r := l.run
	if r.exceedsOneLoss(r.isDurable) {
		return
	}

	var clients []*jsonClient
	for _, h := range r.shuffledHostsWhere((*storageHost).acceptsClients) {
		clients = append(clients, l.checkRetained(h.site))
		for user := range l.revocations {
			clients = append(clients, l.checkRevoked(h.site, user))
		}
	}

	isPending := func(c *jsonClient) bool { return !c.conn.isClosed }
	if !r.world.waitFor(callTimeout, func() bool { return !slices.ContainsFunc(clients, isPending) }) {
		r.reportUnrepaired("a login or a read of the retained events has no result")
	}
}

// checkRetained starts to check a node's retained events. The client closes when it has finished.
func (l *stateLoad) checkRetained(s *site) *jsonClient {
	w := s.world
	counters := l.run.counters
	c := w.connectJSON(s, storageRealm)
	sentAt := w.now

	c.readRetained(func(values map[string]int) {
		c.conn.close()
		for _, e := range c.events { // a live event may take the place of the retained one
			values[e[3].(map[string]any)["topic"].(string)] = firstArgumentAsInt(e[4])
		}

		for i, writes := range l.topics {
			// Skip the writes that a secured one had replaced before the read.
			for len(writes) > 1 && writes[1].securedAt < sentAt {
				writes = writes[1:]
			}
			if writes[0].securedAt >= sentAt {
				continue
			}

			countIf(&counters.RetainedEventsChecked, writes[0].value != 0)
			countIf(&counters.RetainedClearsChecked, writes[0].value == 0)
			topic := fmt.Sprint(stateTopicPrefix, i)
			if !slices.ContainsFunc(writes, func(x *stateWrite) bool { return x.value == values[topic] }) {
				w.reportViolation("%v retains %d in %s, although wait has secured %d at %v (0 means no event)",
					c.conn.process, values[topic], topic, writes[0].value, timeSinceRunStart(writes[0].securedAt))
				return
			}
		}
	})
	return c
}

// checkRevoked starts to log in as a revoked user. The token has no iat, so only the revocation can
// refuse it. The client closes when it has finished.
func (l *stateLoad) checkRevoked(s *site, user int) *jsonClient {
	const start, margin = startUnixMillis / 1000, int64(durationAboveMaxClockSkew / time.Second)
	w := s.world
	isSecured := l.revocations[user].securedAt != never
	countIf(&l.run.counters.RevocationsChecked, isSecured)

	c := w.connectJSON(s, tokenRealm)
	c.token = simnode.Token(fmt.Sprintf(`{"sub":"banned%d","exp":%d}`, user, start+2*margin))
	c.request(func([]any) {
		c.conn.close()
		if isSecured {
			w.reportViolation("%v admits the user banned%d, although wait has secured the revocation",
				c.conn.process, user)
		}
	}, wamp.Call, `{},"none"`)
	return c
}

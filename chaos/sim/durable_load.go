package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport/link"
)

const (
	durableRealm     = "realm1"
	stateTopicPrefix = "state."
	stateTopicCount  = 40
	roomTopicPrefix  = "room."
	roomTopicCount   = 8
	logHistoryTopic  = "log"

	meanWriteInterval = 400 * time.Millisecond // the mean time between two writes
	// writePropagationTime is how long a write needs to reach the connected nodes. Writes to one
	// topic are at least this far apart.
	writePropagationTime = 100 * time.Millisecond
)

var durableAuthRules = func() *auth.Rules {
	r, err := auth.NewRules([]auth.Rule{
		{Match: wamp.Prefix, Allow: auth.ActionsOf(auth.Publish, auth.Subscribe)},
	})
	if err != nil {
		panic(err)
	}
	return r
}()

// writeNext sends a random write (a publication, a clear of a retained event, or a revocation) to a
// random node, and schedules the next write.
func (s *durableScenario) writeNext() {
	w := s.world
	l := &s.ledger
	w.scheduleAfter(w.randomDuration(0, 2*meanWriteInterval), s.writeNext)
	for _, h := range s.hosts {
		s.markOverdueCommitted(h)
	}

	h := pickRandom(w.random, s.hosts)
	if !s.writesEnabled || h.client == nil || !h.client.hasJoined || !h.process.isServing {
		return
	}

	// One draw selects both the target and the kind of the write.
	draw := w.random.IntN(100)
	write := &durableWrite{value: l.writeCount + 1, writtenAt: w.now}
	switch {
	case draw < 55: // the first topics are overwritten often, and the last ones rarely
		write.target = l.retainedTopics[w.random.IntN(1+w.random.IntN(stateTopicCount))]
	case draw < 85:
		write.target = l.historyTopics[1+w.random.IntN(roomTopicCount)]
	case draw < 97:
		write.target = l.historyTopics[0]
	default:
		write.target = &durableWriteTarget{name: fmt.Sprint("user", write.value)}
		l.revokedUsers = append(l.revokedUsers, write.target)
	}

	if all := write.target.writes; len(all) > 0 && w.now-all[len(all)-1].writtenAt < int64(writePropagationTime) {
		return
	}
	s.observeDiskAlarm(h)
	l.writeCount++
	write.target.writes = append(write.target.writes, write)

	onResponse := func(reply []any) {
		if reply[0] != float64(wamp.Error) {
			s.onWriteAcked(h, write)
		}
	}
	publish := func(options string) {
		h.client.request(onResponse, wamp.Publish, `{"acknowledge":true%s},%q,[%d]`,
			options, write.target.name, write.value)
	}
	switch {
	case draw < 10:
		write.isClear = true
		h.client.request(onResponse, wamp.Call, `{},%q,[%q]`, wamp.ProcedureRetainedClear, write.target.name)
	case draw < 20:
		write.ttl = w.randomDuration(time.Second, 100*time.Second).Truncate(time.Millisecond)
		publish(fmt.Sprintf(`,"x_retain_for":%d`, write.ttl.Milliseconds()))
	case draw < 55:
		write.ttl = s.retainFor
		publish(`,"retain":true`)
	case draw < 97:
		publish("")
	default:
		c := w.connectJSON(h.site, tokenRealm)
		c.request(func(reply []any) {
			onResponse(reply)
			c.conn.close()
		}, wamp.Call, `{},%q,[%q]`, wamp.ProcedureRevokeUser, write.target.name)
	}

	w.logf("%v gets %v (clear %v, TTL %v)", h.process, write, write.isClear, write.ttl)
}

// onWriteAcked records that a write was acknowledged. The write then counts as received by the
// acknowledging node, and by each node that stays connected to that node for writePropagationTime.
func (s *durableScenario) onWriteAcked(from *durableHost, x *durableWrite) {
	w := s.world
	origin := from.process
	at := s.world.now
	if origin == nil { // the process ended while its response was in flight
		return
	}

	w.counters.DurableWrites++
	x.membershipWasStable = len(s.hosts) == 1 ||
		at-s.lastTopologyChangeAt > int64(w.params.maxFailureReportDelay+w.params.hidePeerAfter)
	from.uncommittedWrites = append(from.uncommittedWrites, writeReceipt{x, at})
	x.reachedHosts = append(x.reachedHosts, from)
	s.markCommittedIfAlone(from, x)

	for _, h := range s.hosts {
		p := h.process
		if h != from && at-x.writtenAt < int64(writePropagationTime) && s.areConnected(origin, p) {
			w.scheduleAfter(writePropagationTime, func() {
				// A leaving node accepts no history events.
				declines := p.isShuttingDown && x.target.historyCapacity > 0
				if s.areConnected(origin, p) && !declines {
					h.uncommittedWrites = append(h.uncommittedWrites, writeReceipt{x, at})
					x.reachedHosts = append(x.reachedHosts, h)
				} else {
					x.membershipWasStable = false
				}
			})
		}
	}
}

func (s *durableScenario) areConnected(a, b *process) bool {
	if b == nil || a.hasExited || b.hasExited {
		return false
	}

	areOnSameSide := slices.Contains(s.partitionedSites, a.site) == slices.Contains(s.partitionedSites, b.site)
	return areOnSameSide && a.canReach(b) && b.canReach(a)
}

// canReach reports whether p routes to another process over a link that is up.
func (p *process) canReach(other *process) bool {
	peer, known := p.simNode.PeerView(other.site.name)
	return known && peer.Incarnation == other.simNode.Incarnation() && peer.State == gossip.Reachable &&
		peer.Path == link.Up
}

// jsonClient is a session that uses JSON.
type jsonClient struct {
	conn              *clientConn
	realm             string
	token             string // the ticket to log in with; "" for an anonymous session
	hasJoined         bool
	isCallee          bool                // the client may register, and responds to every invocation
	unsentMessages    [][]byte            // the messages that wait to be sent after WELCOME
	responseCallbacks []func(reply []any) // the response callback of each request, indexed by request id - 1
	events            [][]any
	closeReason       string            // the reason of the GOODBYE or ABORT that has ended the session
	onEvent           func(event []any) // if set, it gets each EVENT in place of the events field

	// These fields are optional.
	agent          string
	subscriberRole string // the entries of roles.subscriber in HELLO
	onInvocation   func()
	onEnd          func(message []any) // gets the GOODBYE or ABORT
}

func (w *World) connectJSON(s *site, realm string) *jsonClient {
	c := &jsonClient{realm: realm}
	c.conn = w.openClient(s.index, c)
	c.conn.serializer = wamp.JSON
	return c
}

// request sends a message of type t with the next request id, and passes the response to the done
// callback. The remaining message elements are formatted as by fmt.Sprintf.
func (c *jsonClient) request(done func(reply []any), t wamp.MessageType, fields string, args ...any) {
	if t == wamp.Call {
		done = c.conn.trackCall(done)
	}
	c.responseCallbacks = append(c.responseCallbacks, done)

	msg := fmt.Appendf(nil, "[%d,%d,%s]", t, len(c.responseCallbacks), fmt.Sprintf(fields, args...))
	if c.hasJoined {
		c.conn.send(msg)
	} else {
		c.unsentMessages = append(c.unsentMessages, msg)
	}
}

func (c *jsonClient) onOpened() {
	details := ""
	if c.token != "" {
		details = `"authmethods":["ticket"],`
	}
	details += fmt.Sprintf(`"agent":%q,`, cmp.Or(c.agent, ownAgent))

	roles := `"publisher":{},"subscriber":{` + c.subscriberRole + `},"caller":{}`
	if c.isCallee {
		roles += `,"callee":{}`
	}

	c.conn.send(fmt.Appendf(nil, `[1,%q,{%s"roles":{%s}}]`, c.realm, details, roles))
}

func (c *jsonClient) closed() { c.hasJoined = false }

func (c *jsonClient) onMessage(msg []byte) {
	var m []any
	if err := json.Unmarshal(msg, &m); err != nil {
		c.conn.world.reportViolation("%v sent an unreadable message: %v", c.conn.process, err)
		return
	}

	switch wamp.MessageType(m[0].(float64)) {
	case wamp.Challenge:
		c.conn.send(fmt.Appendf(nil, `[5,%q,{}]`, c.token))
	case wamp.Welcome:
		for _, msg := range c.unsentMessages {
			c.conn.send(msg)
		}
		c.hasJoined = true
		c.unsentMessages = nil
	case wamp.Event:
		if c.onEvent != nil {
			c.onEvent(m)
		} else {
			c.events = append(c.events, m)
		}
	case wamp.Invocation:
		if c.onInvocation != nil {
			c.onInvocation()
		}
		c.conn.send(fmt.Appendf(nil, "[70,%.0f,{}]", m[1]))
	case wamp.Published, wamp.Subscribed, wamp.Registered, wamp.Unregistered, wamp.Result:
		c.responseCallbacks[int(m[1].(float64))-1](m)
	case wamp.Error:
		c.conn.world.logf("%v responds with %s", c.conn.process, msg)
		c.responseCallbacks[int(m[2].(float64))-1](m)
	default:
		c.closeReason, _ = m[len(m)-1].(string)
		c.conn.close()
		c.closed()
		if c.onEnd != nil {
			c.onEnd(m)
		}
	}
}

// readRetained subscribes to the state topics, and passes the value of each retained event, by
// topic, to the done callback.
func (c *jsonClient) readRetained(done func(map[string]int)) {
	c.request(func([]any) {
		c.awaitRetained(c.conn.world.now+int64(callTimeout), done)
	}, wamp.Subscribe, `{"match":"prefix","get_retained":true},%q`, stateTopicPrefix)
}

// awaitRetained makes a call whose result follows the retained events. A node in quarantine
// withholds those and refuses the call, so the client retries until the deadline.
func (c *jsonClient) awaitRetained(deadline int64, done func(map[string]int)) {
	c.request(func(reply []any) {
		w := c.conn.world
		if reply[0] == float64(wamp.Error) && reply[4] == wamp.ErrUnavailable && w.now < deadline {
			w.scheduleAfter(100*time.Millisecond, func() { c.awaitRetained(deadline, done) })
			return
		}

		got := map[string]int{}
		for _, e := range c.events {
			if details := e[3].(map[string]any); details["retained"] == true {
				got[details["topic"].(string)] = firstArgumentAsInt(e[4])
			}
		}
		done(got)
	}, wamp.Call, `{},%q,["none."]`, wamp.ProcedureRetainedList)
}

// historyResult is the result of wamp.subscription.get_events.
type historyResult struct {
	values       []int
	isIncomplete bool
	reason       any // why the result is incomplete
}

// readHistory reads the event history of a topic, and passes the result to the done callback.
func (c *jsonClient) readHistory(topic string, done func(historyResult)) {
	c.request(func(subscribed []any) {
		c.request(func(result []any) {
			if result[0] == float64(wamp.Error) {
				c.conn.world.reportViolation("%v cannot read the history of %s: %v", c.conn.process, topic, result)
				done(historyResult{})
				return
			}

			details := result[2].(map[string]any)
			got := historyResult{isIncomplete: details["complete"] == false, reason: details["reason"]}
			if len(result) > 3 {
				for _, e := range result[3].([]any) {
					got.values = append(got.values, firstArgumentAsInt(e.(map[string]any)["args"]))
				}
			}
			done(got)
		}, wamp.Call, `{},%q,[%.0f]`, wamp.ProcedureGetEvents, subscribed[2])
	}, wamp.Subscribe, `{},%q`, topic)
}

func firstArgumentAsInt(args any) int { return int(args.([]any)[0].(float64)) }

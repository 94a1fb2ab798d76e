package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/admin"
	"kleeblatt/internal/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
)

// What operators do to a node, by the socket of its own user or by the admin port. Sessions are found and ended
// on all nodes: each is asked for its own, this one in the same way as the others.

const (
	// questionSessions is an admin.SessionQuery in JSON: which of your sessions are wanted? The answer is a
	// list of admin.Session.
	questionSessions wire.QuestionKind = 49 + iota
	// questionEnd is an ending in JSON. The answer is 1 if the session was there, else 0.
	questionEnd
)

// searchPerTurn is how many sessions of a worker are looked at in one turn: about a microsecond each.
const searchPerTurn = 256

// startAdmin opens the ports for operators and probes, and the socket for commands on this machine.
func (n *Node) startAdmin() error {
	c := &n.cfg
	open := func(s *admin.Server, err error) error {
		if err == nil {
			n.admin = append(n.admin, s)
		}
		return err
	}
	a := admin.Config{Addr: c.Health, Source: n, Log: n.log}
	if c.Health != "" {
		if err := open(admin.StartHealth(a)); err != nil {
			return fmt.Errorf("health port: %w: stop the process that uses the address, or choose another with --health", err)
		}
	}
	if c.Admin == "" {
		return nil
	}
	a.Addr, a.Hosts, a.Operator, a.Guarded, a.Refused = c.Admin, c.AdminHosts, operator{n}, c.AdminGuarded(), n.stranger
	if a.Guarded {
		a.TLS = n.portTLS()
	}
	if c.AdminTokenFile != "" {
		a.Tokens = func() ([]admin.Token, error) { return readAdminTokens(c.AdminTokenFile) }
	}
	if err := open(admin.Start(a)); err != nil {
		return fmt.Errorf("admin port: %w: stop the process that uses the address, choose another with --admin, or set --admin off", err)
	}
	n.operators = n.admin[len(n.admin)-1]
	if err := open(admin.StartSocket(a, n.name, c.Data)); err != nil {
		n.log.Info("no admin socket: local commands must use the admin port", "err", err)
	}
	return nil
}

func readAdminTokens(file string) (tokens []admin.Token, err error) {
	all, err := config.ReadAdminTokens(file)
	for _, t := range all {
		tokens = append(tokens, admin.Token(t))
	}
	return tokens, err
}

// OnReload says how the configuration is read again when an operator asks for it. Several goroutines may call
// reload at a time.
func (n *Node) OnReload(reload func() (needRestart []string, err error)) { n.reread.Store(&reload) }

// operator is the node as admin.Operator.
type operator struct{ n *Node }

var errEnded = errors.New("the node has shut down")

func (o operator) Reload() (needRestart []string, err error) {
	reload := o.n.reread.Load()
	if reload == nil {
		return nil, errors.New("this node cannot reload its configuration: restart it")
	}
	return (*reload)()
}

// Drain makes Serve end the node.
func (o operator) Drain() { o.n.leave() }

func (o operator) Forget(node string) error {
	a, err := answerOf(o.n, func(o *cluster, answer func(route.Response)) {
		o.forget(&route.Query{Kind: route.QueryForget, Name: node}, answer)
	})
	if err == nil && a.Err != "" {
		err = fmt.Errorf("cannot forget %s: %s", node, a.Text)
	}
	return err
}

// answerOf asks the cluster loop, and waits for its answer. It must not be called on a loop.
func answerOf[T any](n *Node, ask func(o *cluster, answer func(T))) (a T, err error) {
	answers := make(chan T, 1)
	n.executors[0].later(func(h *executor) { ask(h.cluster, func(a T) { answers <- a }) })
	select {
	case a = <-answers:
		return a, nil
	case <-n.closed:
		return a, errEnded
	}
}

func (o operator) Sessions(q admin.SessionQuery) ([]admin.Session, error) {
	answers, silent, err := o.n.askEverybody(questionSessions, q)
	var found []admin.Session
	for _, a := range answers {
		var part []admin.Session
		if json.Unmarshal(a, &part) == nil {
			found = append(found, part...)
		}
	}
	if err == nil && len(silent) > 0 {
		err = fmt.Errorf("no response from %s, whose sessions are not listed", strings.Join(silent, ", "))
	}
	return q.Cut(found), err
}

// ending is a session that is to end, and what its client is told, "" for nothing.
type ending struct {
	Session uint64 `json:"session"`
	Reason  string `json:"reason"`
}

func (o operator) End(session uint64, reason string) error {
	answers, silent, err := o.n.askEverybody(questionEnd, ending{session, reason})
	switch {
	case err != nil || slices.ContainsFunc(answers, func(a []byte) bool { return string(a) == "1" }):
		return err
	case len(silent) > 0:
		return fmt.Errorf("session %d was not found on the nodes that responded; no response from %s", session, strings.Join(silent, ", "))
	}
	return fmt.Errorf("session %d does not exist", session)
}

// askEverybody asks all nodes, this one included, and waits for them. silent are those that have not answered.
func (n *Node) askEverybody(kind wire.QuestionKind, about any) (answers [][]byte, silent []string, err error) {
	question, err := json.Marshal(about)
	if err != nil {
		return nil, nil, err
	}
	type result struct {
		answers [][]byte
		silent  []string
	}
	r, err := answerOf(n, func(o *cluster, done func(result)) {
		var r result
		each := func(node string, answer []byte, ok bool) {
			if ok {
				r.answers = append(r.answers, slices.Clone(answer))
			} else {
				r.silent = append(r.silent, node)
			}
		}
		left := 2
		over := func() {
			if left--; left == 0 {
				done(r)
			}
		}
		answerers[kind](o, nil, question, func(answer []byte, ok bool) {
			each(n.name, answer, ok)
			over()
		})
		o.askByName(kind, question, questionWait, everyNode, each, over)
	})
	return r.answers, r.silent, err
}

// questionSessions searches the sessions of this node.
func (o *cluster) questionSessions(_ *peer, question []byte, reply func([]byte, bool)) {
	var q admin.SessionQuery
	if err := json.Unmarshal(question, &q); err != nil {
		reply(nil, false)
		return
	}
	var found []admin.Session
	left := len(o.n.executors)
	for _, h := range o.n.executors {
		h.later(func(h *executor) {
			h.search(&q, 0, nil, func(part []admin.Session) {
				found = append(found, part...)
				if left--; left == 0 {
					b, err := json.Marshal(q.Cut(found))
					reply(b, err == nil)
				}
			})
		})
	}
}

// search looks at the sessions of the worker from that place on, some in each turn, and calls done on the
// cluster loop.
func (h *executor) search(q *admin.SessionQuery, from int, found []admin.Session, done func([]admin.Session)) {
	next := h.worker.EachSession(from, searchPerTurn, func(x *worker.OpenSession) {
		if s := h.shown(x); q.Has(&s) {
			found = append(found, s)
		}
	})
	found = q.Cut(found)
	if next > 0 {
		h.later(func(h *executor) { h.search(q, next, found, done) })
		return
	}
	h.tellCluster(mail{kind: mailDo, do: func() { done(found) }})
}

// shown is a session as operators see it.
func (h *executor) shown(x *worker.OpenSession) admin.Session {
	s := admin.Session{
		ID: x.ID, AuthID: x.AuthID, AuthRole: x.AuthRole, Realm: x.Realm, Node: h.n.name,
		Since: time.Now().Add(-time.Duration(h.loop.Now() - x.Since)).Truncate(time.Second),
	}
	c := transport.ConnID(x.Conn)
	if info, open := h.loop.Describe(c); open {
		channel := channelOf(&info)
		s.Address, s.Queue = info.Peer, h.loop.Queued(c)
		s.Transport = strings.Join([]string{channel.Framing, x.Serializer.String(), channel.Type}, " ")
	}
	return s
}

// questionEnd ends a session if it is one of this node.
func (o *cluster) questionEnd(_ *peer, question []byte, reply func([]byte, bool)) {
	var e ending
	if err := json.Unmarshal(question, &e); err != nil {
		reply(nil, false)
		return
	}
	o.n.executorOf(e.Session).later(func(h *executor) {
		answer := "0"
		if _, _, there := h.worker.Connection(e.Session); there {
			h.step(worker.Input{Kind: worker.InKill, Session: e.Session, Err: wamp.CloseKilled, Text: e.Reason, By: "an operator"})
			answer = "1"
		}
		h.tellCluster(mail{kind: mailDo, do: func() { reply([]byte(answer), true) }})
	})
}

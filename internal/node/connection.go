package node

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"

	"github.com/tinylib/msgp/msgp"
)

// When a client wants to know how a session is connected, the loop that has its connection is asked. A table
// of it would cost every node memory for every session.

// askConnection finds out how a session of the cluster is connected. details is a dict in MessagePack; nil
// where the session's node does not say, as one of version 0.1.
func (o *cluster) askConnection(q *route.Query, done func(details []byte)) {
	_, node, known := o.directory.Who(q.Realm, q.Session)
	if known && node == 0 {
		o.ownConnection(q.Session, done)
		return
	}
	wanted := o.keepsSessions
	if known {
		wanted = func(p *peer) bool { return p.slot == node }
	}
	var details []byte
	o.askThose(worker.QuestionConnection, msgp.AppendUint64(nil, q.Session), questionWait, wanted, func(answer []byte) {
		if len(answer) > 0 {
			details = append(details[:0], answer...)
		}
	}, func(bool) { done(details) })
}

// questionConnection answers another node's question.
func (o *cluster) questionConnection(_ *peer, question []byte, reply func([]byte, bool)) {
	session, _, err := msgp.ReadUint64Bytes(question)
	if err != nil {
		reply(nil, false)
		return
	}
	o.ownConnection(session, func(details []byte) { reply(details, true) })
}

func (o *cluster) ownConnection(session uint64, done func(details []byte)) {
	o.n.executorOf(session).later(func(h *executor) {
		var details []byte
		if c, s, ok := h.worker.Connection(session); ok {
			if info, open := h.loop.Describe(transport.ConnID(c)); open {
				details = worker.ShownConnection(*channelOf(&info), s)
			}
		}
		h.tellCluster(mail{kind: mailDo, do: func() { done(details) }})
	})
}

package simtest

import (
	"fmt"
	"strings"

	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

// OnEvent calls f with each EVENT that the client receives. It replaces the loop's OnSend.
func (c *Client) OnEvent(f func(m *codec.Message)) {
	c.Loop.OnSend = func(to transport.ConnID, b []byte) {
		var p codec.Parser
		var m codec.Message
		if err := p.Parse(Serializer, b, &m); err == nil && to == c.Conn && m.Type == wamp.Event {
			f(&m)
		}
	}
}

// Recorder is a session that records session and cluster meta events in a short form: "+ID" for a
// join, "-ID" for a leave, and for example "on_up[b]" for the others.
type Recorder struct {
	*Client
	Lines []string
}

// Record opens a Recorder on a node's last worker.
func (w *World) Record(n *Node) *Recorder {
	r := &Recorder{Client: w.Join(n, n.Workers()-1)}
	r.OnEvent(func(m *codec.Message) {
		args, _ := codec.ReadPayload(Serializer, m.Payload)
		switch topic := string(m.Options.Topic); topic {
		case "wamp.session.on_join":
			r.Lines = append(r.Lines, fmt.Sprint("+", args[0].(codec.Dict)[0].Value))
		case "wamp.session.on_leave":
			r.Lines = append(r.Lines, fmt.Sprint("-", args[0]))
		case tables.TopicLinkGap:
			// on_gap is not recorded, because its count of lost frames includes the link's own
			// frames
			if n, ok := args[1].(uint64); !ok || n == 0 {
				w.T.Errorf("a gap of %v", args)
			}
		default:
			r.Lines = append(r.Lines, topic[strings.LastIndexByte(topic, '.')+1:]+fmt.Sprint(args))
		}
	})
	for i, prefix := range []string{"wamp.session.", "kleeblatt."} {
		r.Send(codec.AppendSubscribe(nil, Serializer, uint64(i+1), prefix, wamp.Prefix))
	}
	return r
}

// Take returns the events since the last call, separated by spaces.
func (r *Recorder) Take() string {
	all := strings.Join(r.Lines, " ")
	r.Lines = nil
	return all
}

// Listener is the only session of its node. It records the number in the payload of each event (see
// Number).
type Listener struct {
	*Client
	Numbers []uint64
	request uint64
}

// Listeners opens a Listener on every node.
func (w *World) Listeners() (all []*Listener) {
	for _, n := range w.Nodes {
		x := &Listener{Client: w.Join(n, 0)}
		x.OnEvent(func(m *codec.Message) { x.Numbers = append(x.Numbers, NumberOf(m)) })
		all = append(all, x)
	}
	return all
}

// NextRequest returns an unused request id.
func (l *Listener) NextRequest() uint64 {
	l.request++
	return l.request
}

// Subscribe subscribes to a topic and expects SUBSCRIBED.
func (l *Listener) Subscribe(topic string) {
	l.Send(codec.AppendSubscribe(nil, Serializer, l.NextRequest(), topic, wamp.Exact))
	l.Expect(wamp.Subscribed)
}

// Publish publishes the payload Number(n, 0) to a topic.
func (l *Listener) Publish(topic string, n uint64) {
	l.Send(codec.AppendPublish(nil, Serializer, l.NextRequest(), nil, topic, Number(n, 0)))
}

// Take returns the numbers of the events that have arrived since the last call.
func (l *Listener) Take() (numbers []uint64) {
	numbers = l.Numbers
	l.Numbers = nil
	return numbers
}

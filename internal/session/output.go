package session

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// EmitEffect appends an effect to those of the current step.
func (c *Core) EmitEffect(e Effect) { c.Effects = append(c.Effects, e) }

// NewEffect appends an effect whose fields the caller sets in place. It is cheaper than EmitEffect,
// for the most frequent effects.
func (c *Core) NewEffect(kind EffectKind) *Effect {
	n := len(c.Effects)
	if n == cap(c.Effects) {
		c.Effects = append(c.Effects, Effect{Kind: kind})
		return &c.Effects[n]
	}

	c.Effects = c.Effects[:n+1]
	e := &c.Effects[n]
	*e = Effect{}
	e.Kind = kind
	return e
}

// Send emits arena[at:] as one message to the session's connection.
func (c *Core) Send(slot uint32, at int, urgent bool) {
	c.Stats.Sent++
	e := c.NewEffect(FxSend)
	e.Urgent = urgent
	e.Conn = c.Sessions.Receivers[slot].Conn
	e.Bytes = c.Arena[at:len(c.Arena):len(c.Arena)]
	if c.TrafficMeter.IsLastReceiver(slot) {
		c.TrafficMeter.CountToLastReceiver(len(e.Bytes))
	} else {
		c.countSent(slot, len(e.Bytes))
	}
}

// SendBytes emits msg as one message to the session's connection. Unlike Core.Send, it does not
// require the message to be at the end of the arena.
func (c *Core) SendBytes(slot uint32, msg []byte, urgent bool) {
	c.Stats.Sent++
	c.countSent(slot, len(msg))
	e := c.NewEffect(FxSend)
	e.Conn = c.Sessions.Receivers[slot].Conn
	e.Bytes = msg
	e.Urgent = urgent
}

// ProposeTableChange emits a change of the tables. InProposalResult reports the outcome with the
// same token.
func (c *Core) ProposeTableChange(op route.Op, token uint64) {
	op.Worker = uint8(c.Config.Index)
	c.EmitEffect(Effect{Kind: FxPropose, Op: c.Scratch.addOp(op), Token: token})
}

// NotifyTables emits an operation for the cluster loop that gets no response, such as a change of
// the session directory.
func (c *Core) NotifyTables(op route.Op) {
	op.Worker = uint8(c.Config.Index)
	c.EmitEffect(Effect{Kind: FxNotifyClusterLoop, Op: c.Scratch.addOp(op)})
}

// EncodeFrame appends a frame to the arena and returns its bytes.
func (c *Core) EncodeFrame(f *wire.Frame) []byte {
	at := len(c.Arena)
	c.Arena = wire.AppendFrame(c.Arena, f)
	return c.Arena[at:len(c.Arena):len(c.Arena)]
}

// PostToWorker sends a frame to another worker of this node.
func (c *Core) PostToWorker(worker int, frame []byte) {
	c.Stats.Posts++
	e := c.NewEffect(FxPostToWorker)
	e.Worker = uint8(worker)
	e.Bytes = frame
}

// ForwardToNode sends a frame to another node.
func (c *Core) ForwardToNode(node uint8, frame []byte) {
	var to topics.NodeSet
	to.Add(node)
	c.ForwardToNodes(to, frame)
}

// ForwardToNodes sends the same frame to several nodes. All frames of a worker use one lane, so its
// publications arrive in the order of their sequence numbers, and a session's calls stay in order
// with its publications.
func (c *Core) ForwardToNodes(nodes topics.NodeSet, frame []byte) {
	e := c.NewEffect(FxForward)
	e.Nodes = nodes
	e.Lane = wire.LaneOf(c.Config.Index)
	e.Bytes = frame
}

// DiscardIfTooLarge removes the message at the end of the arena if it is too large for the
// receiver, and reports whether it did.
func (c *Core) DiscardIfTooLarge(r *Receiver, at int) bool {
	if uint64(len(c.Arena)-at) <= uint64(r.MaxMessageBytes) {
		return false
	}
	c.Arena = c.Arena[:at]
	return true
}

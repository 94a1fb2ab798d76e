package node

import "kleeblatt/internal/wire"

// Nodes of two versions: each frame says which protocol version its reader has to speak, and each link which
// one both ends do.

// older makes a frame that needs a later protocol version than the node speaks into one that the node can
// read. If there is none, older counts the frame and returns nil.
func (p *peer) older(frame []byte) []byte {
	if b := wire.Older(nil, frame, p.speaks); b != nil {
		return b
	}
	p.o.n.count.withheld.Add(1)
	p.mismatch("the peer uses an older protocol version, so some messages are withheld from it: upgrade the peer",
		frame[0], p.speaks)
	return nil
}

// unread counts a frame of a later protocol version than ours. Correct nodes do not send such frames, because
// both ends agree on a version first.
func (p *peer) unread(frame []byte) {
	p.o.n.count.unread.Add(1)
	p.mismatch("the peer uses a newer protocol version and sent a frame that this node cannot decode: upgrade this node", frame[0], wire.Protocol)
}

// mismatch tells the log, once a minute at most.
func (p *peer) mismatch(text string, needs, speaks uint8) {
	if now := p.o.h.loop.Now(); p.warnedAt == 0 || now-p.warnedAt >= warnEvery {
		p.warnedAt = now
		p.o.n.log.Error(text, "node", p.name, "needed", needs, "spoken", speaks)
	}
}

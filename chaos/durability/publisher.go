package durability

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"

	"kleeblatt/internal/wamp"
)

// payload is small enough for 65,536 events to fit into the default of limits.retained_bytes.
const payload = "0123456789abcdef0123456789abcdef"

// publisher publishes to a number of topics in turn. It writes whole batches to a RawSocket connection, because the Go client would
// be slower than the node.
type publisher struct {
	net.Conn
	prefix string
	topics int
	retain bool

	sent, requests int
	out            []byte
}

func (c cluster) newPublisher(ctx context.Context, realm, prefix string, topics int, retain bool) (*publisher, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", c.Fill(0, "{host}:{port}"))
	if err != nil {
		return nil, err
	}
	p := &publisher{Conn: conn, prefix: prefix, topics: topics, retain: retain, out: []byte{0x7f, 0xf1, 0, 0}} // the handshake for JSON
	if err = p.flush(); err == nil {
		_, err = io.ReadFull(conn, make([]byte, 4))
	}
	if err == nil {
		p.add(`[1,%q,{"roles":{"publisher":{},"caller":{}}}]`, realm)
		err = p.exchange("[2,")
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return p, nil
}

// batch publishes n events, and waits until the node has applied them.
func (p *publisher) batch(n int) error {
	for range n {
		p.sent, p.requests = p.sent+1, p.requests+1
		p.add(`[16,%d,{"retain":%t},"%s%d",["%s"]]`, p.requests, p.retain, p.prefix, p.sent%p.topics, payload)
	}
	p.requests++
	p.add(`[48,%d,{},%q,["barrier"]]`, p.requests, wamp.ProcedureRetainedClear) // PUBLISHED would not wait for the cluster loop
	return p.exchange("[50,")
}

func (p *publisher) add(format string, args ...any) {
	at := len(p.out)
	p.out = fmt.Appendf(append(p.out, 0, 0, 0, 0), format, args...)
	binary.BigEndian.PutUint32(p.out[at:], uint32(len(p.out)-at-4))
}

func (p *publisher) flush() error {
	p.SetDeadline(time.Now().Add(patience))
	_, err := p.Write(p.out)
	p.out = p.out[:0]
	return err
}

// exchange sends the messages that were added, and reads a response that must begin with want.
func (p *publisher) exchange(want string) error {
	if err := p.flush(); err != nil {
		return err
	}
	for {
		var head [4]byte
		if _, err := io.ReadFull(p, head[:]); err != nil {
			return err
		}
		body := make([]byte, binary.BigEndian.Uint32(head[:])&0xffffff)
		if _, err := io.ReadFull(p, body); err != nil {
			return err
		}
		switch {
		case head[0] != 0: // a ping needs no response, because the next batch shows that the client is alive
		case bytes.HasPrefix(body, []byte(want)):
			return nil
		default:
			return fmt.Errorf("the node has responded with %s", body)
		}
	}
}

package rooms

import (
	"bytes"
	"fmt"

	"kleeblatt/chaos/bench/websocket"
	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// keptProtocol is WAMP with kept subscriptions, and acknowledged publications that have x_once.
type keptProtocol struct {
	wampProtocol
	sequences map[*websocket.Conn]*sequence
}

// sequence numbers the publications of one client.
type sequence struct {
	secret string
	last   uint64
}

func (k keptProtocol) login(c *websocket.Conn, realm string) error {
	if err := k.wampProtocol.login(c, realm); err != nil {
		return err
	}
	if err := k.subscribe(c, wamp.TopicPosition); err != nil {
		return err
	}
	return c.Request(fmt.Sprintf(`[48,%d,{},%q,[null,[],[]]]`, c.NextRequestID(), wamp.ProcedureResume), "[50,")
}

func (keptProtocol) subscribe(c *websocket.Conn, topic string) error {
	return c.Request(fmt.Sprintf(`[32,%d,{"x_keep":true},%q]`, c.NextRequestID(), topic), "[33,")
}

func (k keptProtocol) appendPublish(dst []byte, c *websocket.Conn, topic string, payload []byte) []byte {
	s := k.sequences[c]
	if s == nil {
		s = &sequence{secret: client.NewSecret()}
		k.sequences[c] = s
	}

	s.last++
	return fmt.Appendf(dst, `[16,%d,{"exclude_me":false,"acknowledge":true,"x_once":["%s",%d]},"%s",["%s"]]`,
		c.NextRequestID(), s.secret, s.last, topic, payload)
}

// handleControl also accepts PUBLISHED and positions. An event that a gap has lost fails the step.
func (k keptProtocol) handleControl(c *websocket.Conn, message []byte, hasPayload bool) error {
	if bytes.HasPrefix(message, []byte("[17,")) || bytes.HasPrefix(message, []byte("[36,")) {
		return nil
	}
	return k.wampProtocol.handleControl(c, message, hasPayload)
}

package rooms

import (
	"bytes"
	"fmt"
	"strconv"

	"kleeblatt/chaos/bench/websocket"
)

// The values of Config.Protocol.
const (
	WAMP     = "wamp" // with JSON
	KeptWAMP = "kept" // the same with keep, once and acknowledge, as kleeblatt's clients without options
	NATS     = "nats"
	Bun      = "bun" // the protocol of chaos/bench/compare/bun.mjs
)

// protocol encodes the messages of one kind of server. A payload is a string that needs no
// escaping.
type protocol interface {
	// handshake returns the WebSocket subprotocol, which may be empty, and the opcode of messages.
	handshake() (subprotocol string, opcode byte)
	login(c *websocket.Conn, realm string) error
	// subscribe and register return when the server has confirmed the request.
	subscribe(c *websocket.Conn, topic string) error
	register(c *websocket.Conn, procedure string) error
	// prepareCalls makes c receive the responses of a procedure.
	prepareCalls(c *websocket.Conn, procedure string) error
	appendPublish(dst []byte, c *websocket.Conn, topic string, payload []byte) []byte
	appendCall(dst []byte, c *websocket.Conn, procedure string, payload []byte) []byte
	appendResponse(dst, invocation []byte, procedure string, payload []byte) []byte
	// handleControl handles what a message contains besides payloads.
	handleControl(c *websocket.Conn, message []byte, hasPayload bool) error
}

// newProtocol returns nil for an unknown name.
func newProtocol(name string) protocol {
	return map[string]protocol{
		WAMP:     wampProtocol{},
		KeptWAMP: keptProtocol{sequences: map[*websocket.Conn]*sequence{}},
		NATS:     topicCalls{natsProtocol{}},
		Bun:      topicCalls{bunProtocol{}},
	}[name]
}

type wampProtocol struct{}

func (wampProtocol) handshake() (string, byte) { return "wamp.2.json", websocket.Text }

func (wampProtocol) login(c *websocket.Conn, realm string) error {
	return c.Request(fmt.Sprintf(`[1,%q,{"roles":{"publisher":{},"subscriber":{},"caller":{},"callee":{}}}]`, realm),
		"[2,")
}

func (wampProtocol) subscribe(c *websocket.Conn, topic string) error {
	return c.Request(fmt.Sprintf(`[32,%d,{},%q]`, c.NextRequestID(), topic), "[33,")
}

func (wampProtocol) register(c *websocket.Conn, procedure string) error {
	return c.Request(fmt.Sprintf(`[64,%d,{},%q]`, c.NextRequestID(), procedure), "[65,")
}

func (wampProtocol) prepareCalls(*websocket.Conn, string) error { return nil }

func (wampProtocol) appendPublish(dst []byte, c *websocket.Conn, topic string, payload []byte) []byte {
	dst = strconv.AppendInt(append(dst, "[16,"...), c.NextRequestID(), 10)
	dst = append(append(dst, `,{"exclude_me":false},"`...), topic...)
	return append(append(append(dst, `",["`...), payload...), `"]]`...)
}

func (wampProtocol) appendCall(dst []byte, c *websocket.Conn, procedure string, payload []byte) []byte {
	return fmt.Appendf(dst, `[48,%d,{},%q,[%q]]`, c.NextRequestID(), procedure, payload)
}

func (wampProtocol) appendResponse(dst, invocation []byte, _ string, payload []byte) []byte {
	return fmt.Appendf(dst, `[70,%s,{},[%q]]`, bytes.SplitN(invocation, []byte(","), 3)[1], payload)
}

func (wampProtocol) handleControl(_ *websocket.Conn, message []byte, hasPayload bool) error {
	if !hasPayload {
		return fmt.Errorf("unexpected message %s", message)
	}
	return nil
}

// pubSubProtocol is the part of a protocol that a server without calls has.
type pubSubProtocol interface {
	handshake() (subprotocol string, opcode byte)
	login(c *websocket.Conn, realm string) error
	subscribe(c *websocket.Conn, topic string) error
	appendPublish(dst []byte, c *websocket.Conn, topic string, payload []byte) []byte
	handleControl(c *websocket.Conn, message []byte, hasPayload bool) error
}

// topicCalls makes a call of two publications, one to the procedure's topic and one to that of its
// responses.
type topicCalls struct{ pubSubProtocol }

const responseSuffix = ".response"

func (t topicCalls) register(c *websocket.Conn, procedure string) error {
	return t.subscribe(c, procedure)
}

func (t topicCalls) prepareCalls(c *websocket.Conn, procedure string) error {
	return t.subscribe(c, procedure+responseSuffix)
}

func (t topicCalls) appendCall(dst []byte, c *websocket.Conn, procedure string, payload []byte) []byte {
	return t.appendPublish(dst, c, procedure, payload)
}

func (t topicCalls) appendResponse(dst, _ []byte, procedure string, payload []byte) []byte {
	return t.appendPublish(dst, nil, procedure+responseSuffix, payload)
}

type natsProtocol struct{}

func (natsProtocol) handshake() (string, byte) { return "", websocket.Binary }

func (natsProtocol) login(c *websocket.Conn, _ string) error {
	return c.Request("CONNECT {\"verbose\":false,\"protocol\":1}\r\n", "INFO ")
}

func (natsProtocol) subscribe(c *websocket.Conn, topic string) error {
	return c.Request(fmt.Sprintf("SUB %s %d\r\nPING\r\n", topic, c.NextRequestID()), "PONG")
}

func (natsProtocol) appendPublish(dst []byte, _ *websocket.Conn, topic string, payload []byte) []byte {
	dst = append(append(append(dst, "PUB "...), topic...), ' ')
	dst = append(strconv.AppendInt(dst, int64(len(payload)), 10), "\r\n"...)
	return append(append(dst, payload...), "\r\n"...)
}

func (natsProtocol) handleControl(c *websocket.Conn, message []byte, _ bool) error {
	switch {
	case bytes.Contains(message, []byte("-ERR")):
		return fmt.Errorf("unexpected message %s", message)
	case bytes.Contains(message, []byte("PING\r\n")):
		return c.Send([]byte("PONG\r\n"))
	}
	return nil
}

type bunProtocol struct{}

func (bunProtocol) handshake() (string, byte)           { return "", websocket.Text }
func (bunProtocol) login(*websocket.Conn, string) error { return nil }
func (bunProtocol) subscribe(c *websocket.Conn, topic string) error {
	return c.Request("S "+topic, "ok")
}
func (bunProtocol) handleControl(*websocket.Conn, []byte, bool) error { return nil }

func (bunProtocol) appendPublish(dst []byte, _ *websocket.Conn, topic string, payload []byte) []byte {
	return append(append(append(append(dst, "P "...), topic...), ' '), payload...)
}

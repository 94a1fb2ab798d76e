package rooms

import (
	"bytes"
	"fmt"
	"strconv"
)

// The values of Config.Protocol.
const (
	WAMP = "wamp" // with JSON
	NATS = "nats"
	Bun  = "bun" // the protocol of chaos/compare/bun.mjs
)

// protocol encodes the messages of one kind of server. A payload is a string that needs no escaping.
type protocol interface {
	// handshake returns the WebSocket subprotocol, which may be empty, and the opcode of messages.
	handshake() (subprotocol string, opcode byte)
	login(c *conn, realm string) error
	// subscribe and register return when the server has confirmed the request.
	subscribe(c *conn, topic string) error
	register(c *conn, procedure string) error
	// prepareCalls makes c receive the responses of a procedure.
	prepareCalls(c *conn, procedure string) error
	appendPublish(dst []byte, c *conn, topic string, payload []byte) []byte
	appendCall(dst []byte, c *conn, procedure string, payload []byte) []byte
	appendResponse(dst, invocation []byte, procedure string, payload []byte) []byte
	// handleControl handles what a message contains besides payloads.
	handleControl(c *conn, message []byte, hasPayload bool) error
}

var protocols = map[string]protocol{WAMP: wampProtocol{}, NATS: topicCalls{natsProtocol{}}, Bun: topicCalls{bunProtocol{}}}

type wampProtocol struct{}

func (wampProtocol) handshake() (string, byte) { return "wamp.2.json", opText }

func (wampProtocol) login(c *conn, realm string) error {
	return c.request(fmt.Sprintf(`[1,%q,{"roles":{"publisher":{},"subscriber":{},"caller":{},"callee":{}}}]`, realm), "[2,")
}

func (wampProtocol) subscribe(c *conn, topic string) error {
	return c.request(fmt.Sprintf(`[32,%d,{},%q]`, c.nextRequestID(), topic), "[33,")
}

func (wampProtocol) register(c *conn, procedure string) error {
	return c.request(fmt.Sprintf(`[64,%d,{},%q]`, c.nextRequestID(), procedure), "[65,")
}

func (wampProtocol) prepareCalls(*conn, string) error { return nil }

func (wampProtocol) appendPublish(dst []byte, c *conn, topic string, payload []byte) []byte {
	dst = strconv.AppendInt(append(dst, "[16,"...), c.nextRequestID(), 10)
	dst = append(append(dst, `,{"exclude_me":false},"`...), topic...)
	return append(append(append(dst, `",["`...), payload...), `"]]`...)
}

func (wampProtocol) appendCall(dst []byte, c *conn, procedure string, payload []byte) []byte {
	return fmt.Appendf(dst, `[48,%d,{},%q,[%q]]`, c.nextRequestID(), procedure, payload)
}

func (wampProtocol) appendResponse(dst, invocation []byte, _ string, payload []byte) []byte {
	return fmt.Appendf(dst, `[70,%s,{},[%q]]`, bytes.SplitN(invocation, []byte(","), 3)[1], payload)
}

func (wampProtocol) handleControl(_ *conn, message []byte, hasPayload bool) error {
	if !hasPayload {
		return fmt.Errorf("unexpected message %s", message)
	}
	return nil
}

// pubSubProtocol is the part of a protocol that a server without calls has.
type pubSubProtocol interface {
	handshake() (subprotocol string, opcode byte)
	login(c *conn, realm string) error
	subscribe(c *conn, topic string) error
	appendPublish(dst []byte, c *conn, topic string, payload []byte) []byte
	handleControl(c *conn, message []byte, hasPayload bool) error
}

// topicCalls makes a call of two publications, one to the procedure's topic and one to that of its responses.
type topicCalls struct{ pubSubProtocol }

const responseSuffix = ".response"

func (p topicCalls) register(c *conn, procedure string) error { return p.subscribe(c, procedure) }

func (p topicCalls) prepareCalls(c *conn, procedure string) error {
	return p.subscribe(c, procedure+responseSuffix)
}

func (p topicCalls) appendCall(dst []byte, c *conn, procedure string, payload []byte) []byte {
	return p.appendPublish(dst, c, procedure, payload)
}

func (p topicCalls) appendResponse(dst, _ []byte, procedure string, payload []byte) []byte {
	return p.appendPublish(dst, nil, procedure+responseSuffix, payload)
}

type natsProtocol struct{}

func (natsProtocol) handshake() (string, byte) { return "", opBinary }

func (natsProtocol) login(c *conn, _ string) error {
	return c.request("CONNECT {\"verbose\":false,\"protocol\":1}\r\n", "INFO ")
}

func (natsProtocol) subscribe(c *conn, topic string) error {
	return c.request(fmt.Sprintf("SUB %s %d\r\nPING\r\n", topic, c.nextRequestID()), "PONG")
}

func (natsProtocol) appendPublish(dst []byte, _ *conn, topic string, payload []byte) []byte {
	dst = append(append(append(dst, "PUB "...), topic...), ' ')
	dst = append(strconv.AppendInt(dst, int64(len(payload)), 10), "\r\n"...)
	return append(append(dst, payload...), "\r\n"...)
}

func (natsProtocol) handleControl(c *conn, message []byte, _ bool) error {
	switch {
	case bytes.Contains(message, []byte("-ERR")):
		return fmt.Errorf("unexpected message %s", message)
	case bytes.Contains(message, []byte("PING\r\n")):
		return c.send([]byte("PONG\r\n"))
	}
	return nil
}

type bunProtocol struct{}

func (bunProtocol) handshake() (string, byte)               { return "", opText }
func (bunProtocol) login(*conn, string) error               { return nil }
func (bunProtocol) subscribe(c *conn, topic string) error   { return c.request("S "+topic, "ok") }
func (bunProtocol) handleControl(*conn, []byte, bool) error { return nil }

func (bunProtocol) appendPublish(dst []byte, _ *conn, topic string, payload []byte) []byte {
	return append(append(append(append(dst, "P "...), topic...), ' '), payload...)
}

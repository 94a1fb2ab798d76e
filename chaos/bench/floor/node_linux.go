package main

import (
	"bytes"
	"container/list"
	"encoding/binary"
	"slices"
	"strconv"
	"time"
)

// The commands of clients, which doc.go describes, and those between nodes.
const (
	login, subscribe, publish, keep, ping = 'L', 'S', 'P', 'K', 'H'

	awaited      = '?' // precedes a command whose sender waits for a confirmation
	confirmation = '!'
)

const (
	// maxStoredEvents holds a room's history and its members. Further events are not stored.
	maxStoredEvents = 100

	finalBinaryFrame, finalCloseFrame = 0x82, 0x88

	linkRequest = "LINK\r\n\r\n"
	upgraded    = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n"
	accepted    = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"
	unavailable = "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n"
)

type connKind int

const (
	httpConn connKind = iota
	clientConn
	linkConn
)

type conn struct {
	fd        int
	kind      connKind
	unparsed  []byte
	output    []byte
	isQueued  bool // it is in node.unflushed
	isClosing bool

	topics        []*topic
	confirmations int           // that its output waits for
	heartbeat     *list.Element // in node.heartbeats; nil before its first ping
	wroteAt       time.Duration

	waiters []*conn // of a link: the clients whose commands the peer has yet to confirm, in order
}

type topic struct {
	subscribers map[*conn]struct{}
	peers       []*conn // the links to nodes with subscribers
	stored      [][]byte
}

// node turns input into output, without system calls.
type node struct {
	peerCount  int
	links      []*conn
	topics     map[string]*topic
	unflushed  []*conn
	heartbeats list.List // of *conn, the longest silent first
}

// consume handles the complete requests or frames in p, and returns the rest.
func (n *node) consume(c *conn, p []byte) []byte {
	for {
		var used int
		if c.kind == httpConn {
			used = n.consumeRequest(c, p)
		} else {
			used = n.consumeFrame(c, p)
		}
		if used == 0 {
			return p
		}
		p = p[used:]
	}
}

func (n *node) consumeRequest(c *conn, p []byte) (used int) {
	head, rest, isComplete := bytes.Cut(p, []byte("\r\n\r\n"))
	_, lengthField, _ := bytes.Cut(head, []byte("Content-Length: "))
	lengthField, _, _ = bytes.Cut(lengthField, []byte("\r"))
	length := 0
	if len(lengthField) > 0 {
		length, _ = strconv.Atoi(string(lengthField))
	}
	if !isComplete || len(rest) < length {
		return 0
	}

	switch {
	case bytes.HasPrefix(p, []byte(linkRequest)):
		n.addLink(c)
	case bytes.Contains(head, []byte("Upgrade: websocket")):
		c.kind = clientConn
		n.write(c, upgraded)
	case len(n.links) < n.peerCount:
		n.write(c, unavailable)
	default:
		for command := range bytes.Lines(rest[:length]) {
			n.execute(c, bytes.TrimSuffix(command, []byte("\n")))
		}
		n.write(c, accepted)
	}
	return len(p) - len(rest) + length
}

func (n *node) addLink(c *conn) {
	c.kind = linkConn
	n.links = append(n.links, c)
}

// consumeFrame handles a WebSocket frame of less than 64 KiB. Links use the same framing.
func (n *node) consumeFrame(c *conn, p []byte) (used int) {
	if len(p) < 2 {
		return 0
	}
	start := 2
	size := int(p[1] & 0x7f)
	if size == 126 && len(p) >= 4 {
		start = 4
		size = int(binary.BigEndian.Uint16(p[2:]))
	}
	if c.kind == clientConn {
		start += 4 // the mask
	}
	if len(p) < start+size {
		return 0
	}

	command := p[start : start+size]
	switch {
	case p[0] == finalCloseFrame:
		c.isClosing = true
		n.write(c, string([]byte{finalCloseFrame, 0}))
	case c.kind == linkConn:
		n.executeForPeer(c, command)
	case command[0] == ping:
		if c.heartbeat == nil {
			c.heartbeat = n.heartbeats.PushBack(c)
		}
		n.send(c, command)
	default:
		n.execute(c, command)
		n.send(c, []byte{'.'})
	}
	return start + size
}

// execute carries out a client's command, and passes it to the peers that it concerns.
func (n *node) execute(c *conn, command []byte) {
	if command[0] == login {
		return
	}

	t := n.topicOf(command)
	if command[0] == subscribe {
		t.subscribers[c] = struct{}{}
		c.topics = append(c.topics, t)
		for _, event := range t.stored {
			n.send(c, event)
		}
		for _, link := range n.links {
			n.sendAwaited(link, command, c)
		}
		return
	}

	n.deliver(t, command)
	peers := t.peers
	if command[0] == keep {
		peers = n.links
	}
	if len(peers) == 0 {
		peers = n.links[:min(1, len(n.links))] // a second node has every acknowledged event
	}
	for i, link := range peers {
		if i == 0 {
			n.sendAwaited(link, command, c)
		} else {
			n.send(link, command)
		}
	}
}

func (n *node) executeForPeer(link *conn, command []byte) {
	switch command[0] {
	case confirmation:
		waiter := link.waiters[0]
		link.waiters = link.waiters[1:]
		waiter.confirmations--
		n.queue(waiter)
	case awaited:
		n.executeForPeer(link, command[1:])
		n.send(link, []byte{confirmation})
	case subscribe:
		t := n.topicOf(command)
		if !slices.Contains(t.peers, link) {
			t.peers = append(t.peers, link)
		}
	default:
		n.deliver(n.topicOf(command), command)
	}
}

func (n *node) topicOf(command []byte) *topic {
	name, _, _ := bytes.Cut(command[2:], []byte(" "))
	t := n.topics[string(name)]
	if t == nil {
		t = &topic{subscribers: map[*conn]struct{}{}}
		n.topics[string(name)] = t
	}
	return t
}

func (n *node) deliver(t *topic, event []byte) {
	for subscriber := range t.subscribers {
		n.send(subscriber, event)
	}
	if event[0] == keep && len(t.stored) < maxStoredEvents {
		t.stored = append(t.stored, bytes.Clone(event))
	}
}

// remove forgets a connection that has ended.
func (n *node) remove(c *conn) {
	for _, t := range c.topics {
		delete(t.subscribers, c)
	}
	if c.heartbeat != nil {
		n.heartbeats.Remove(c.heartbeat)
	}
}

// sendAwaited holds back the output of a client until the peer has confirmed the command.
func (n *node) sendAwaited(link *conn, command []byte, waiter *conn) {
	link.output = append(appendFrameHead(link.output, 1+len(command)), awaited)
	link.output = append(link.output, command...)
	n.queue(link)

	link.waiters = append(link.waiters, waiter)
	waiter.confirmations++
}

func (n *node) send(c *conn, message []byte) {
	c.output = append(appendFrameHead(c.output, len(message)), message...)
	n.queue(c)
}

func (n *node) write(c *conn, text string) {
	c.output = append(c.output, text...)
	n.queue(c)
}

func (n *node) queue(c *conn) {
	if !c.isQueued {
		c.isQueued = true
		n.unflushed = append(n.unflushed, c)
	}
}

func appendFrameHead(dst []byte, size int) []byte {
	if size < 126 {
		return append(dst, finalBinaryFrame, byte(size))
	}
	return binary.BigEndian.AppendUint16(append(dst, finalBinaryFrame, 126), uint16(size))
}

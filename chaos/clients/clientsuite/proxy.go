package clientsuite

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/gobwas/ws"

	"kleeblatt/internal/testing/task"
)

// The directions of a message, as seen by the client. They are also kinds of transcript entries.
const (
	directionSends    = "sends"
	directionReceives = "receives"
)

// A proxy carries the WebSocket connections of one client. It records their messages, and injects
// faults. It is safe for concurrent use.
type proxy struct {
	listener    net.Listener
	nodeURLs    []string // the nodes' URLs; the proxy's path /N leads to nodes[N-1]
	recordEntry func(kind string, conn int, values ...any)

	mu                sync.Mutex
	tunnels           []*tunnel
	isDownByURLNumber map[int]bool // by the number of the URL
	rules             []faultRule
	hiddenFeatures    []string // the features to remove from WELCOME
	// If it is not 0, each connection is cut when the client has received this many bytes.
	disconnectAfterBytes int
	playsMinority        bool // the proxy has sent the notice of a minority
	isSplit              bool // later sessions join the realm of the other side
}

// A faultRule applies a fault to the next message that matches.
type faultRule struct {
	fault          string // "drop", "hold", "cut_after" or "refuse"
	direction      string
	connNumber     int // 0 for any connection
	matches        func(message) bool
	refusalURI     string // the error with which to refuse
	refusalDetails map[string]any
	// appliesToResponse moves the fault from the matching message to the response. If that message
	// is not a request, the fault applies to the next one that the client receives.
	appliesToResponse bool
}

// forResponseTo returns the rule that replaces one with appliesToResponse.
func (r faultRule) forResponseTo(conn int, sent message) faultRule {
	isResponse := func(m message) bool { return !sent.isRequest() || m.respondedRequestID() == sent.at(1) }
	return faultRule{fault: r.fault, direction: directionReceives, connNumber: conn, matches: isResponse}
}

func startProxy(nodes []string, record func(kind string, conn int, values ...any)) (*proxy, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &proxy{listener: listener, nodeURLs: nodes, recordEntry: record, isDownByURLNumber: map[int]bool{}}
	go task.Serve(listener, p.serve)
	return p, nil
}

// urls returns the URLs for the client, one for each node.
func (p *proxy) urls() (urls []any) {
	for i := range p.nodeURLs {
		urls = append(urls, fmt.Sprintf("ws://%s/%d", p.listener.Addr(), i+1))
	}
	return urls
}

// serve accepts the client's WebSocket if the node accepts one with the same subprotocol.
func (p *proxy) serve(client net.Conn) {
	defer client.Close()
	var url int
	var subprotocol string
	var t *tunnel
	upgrader := ws.Upgrader{
		OnRequest: func(path []byte) (err error) {
			url, err = strconv.Atoi(strings.TrimPrefix(string(path), "/"))
			return err
		},
		Protocol: func(offer []byte) bool {
			subprotocol = string(offer)
			_, ok := subprotocols[subprotocol]
			return ok
		},
		OnBeforeUpgrade: func() (_ ws.HandshakeHeader, err error) {
			t, err = p.openTunnel(client, url, subprotocol)
			p.recordEntry("dials", 0, map[string]any{"url": float64(url), "accepted": err == nil})
			if err != nil {
				client.Close() // like an unreachable node, without an HTTP response
			}
			return nil, err
		},
	}
	_, err := upgrader.Upgrade(client)
	if t == nil {
		return
	}
	defer t.closeBothSides()
	if err == nil {
		t.run()
	}
}

func (p *proxy) openTunnel(client net.Conn, url int, subprotocol string) (*tunnel, error) {
	errDown := errors.New("the URL is down")
	if url < 1 || url > len(p.nodeURLs) || p.isDown(url) {
		return nil, errDown
	}
	node, err := dialNode(context.Background(), p.nodeURLs[url-1], subprotocol)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isDownByURLNumber[url] {
		node.conn.Close()
		return nil, errDown
	}
	t := newTunnel(p, len(p.tunnels)+1, newSocket(client, subprotocol, false), node)
	p.tunnels = append(p.tunnels, t)
	return t, nil
}

func (p *proxy) isDown(url int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isDownByURLNumber[url]
}

// setDown refuses or accepts new connections to one URL, or to all if url is 0.
func (p *proxy) setDown(url int, down bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for n := 1; n <= len(p.nodeURLs); n++ {
		if url == 0 || url == n {
			p.isDownByURLNumber[n] = down
		}
	}
}

// selectTunnels returns the connection with this number, or all so far if conn is 0.
func (p *proxy) selectTunnels(conn int) []*tunnel {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.tunnels), func(t *tunnel) bool { return conn != 0 && t.connNumber != conn })
}

func (p *proxy) addRule(r faultRule) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rules = append(p.rules, r)
}

func (p *proxy) clearRules() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rules = nil
}

// takeRule removes and returns the oldest rule for a message. It returns the zero rule if there is
// none.
func (p *proxy) takeRule(direction string, conn int, m message) faultRule {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, r := range p.rules {
		if r.direction == direction && (r.connNumber == 0 || r.connNumber == conn) && r.matches(m) {
			if r.appliesToResponse {
				p.rules[i] = r.forResponseTo(conn, m)
				break
			}
			p.rules = slices.Delete(p.rules, i, i+1)
			return r
		}
	}
	return faultRule{}
}

// hideFeatures sets the features that later sessions are not told about.
func (p *proxy) hideFeatures(features []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hiddenFeatures = features
}

// removeHiddenFeatures deletes the hidden features and details from a WELCOME, and reports whether
// there are any.
func (p *proxy) removeHiddenFeatures(welcome message) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, feature := range p.hiddenFeatures {
		delete(dictOf(welcome.at(2)), feature)
	}
	for _, role := range dictOf(dictOf(welcome.at(2))["roles"]) {
		for _, feature := range p.hiddenFeatures {
			delete(dictOf(dictOf(role)["features"]), feature)
		}
	}
	return len(p.hiddenFeatures) > 0
}

// dictOf returns v if it is a dictionary, and otherwise nil.
func dictOf(v any) map[string]any {
	dict, _ := v.(map[string]any)
	return dict
}

func (p *proxy) setDisconnectAfterBytes(bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.disconnectAfterBytes = bytes
}

func (p *proxy) shouldDisconnectAfter(received int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.disconnectAfterBytes > 0 && received > p.disconnectAfterBytes
}

func (p *proxy) close() {
	p.listener.Close()
	p.setDown(0, true)
	for _, t := range p.selectTunnels(0) {
		t.closeBothSides()
	}
}

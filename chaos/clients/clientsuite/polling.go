package clientsuite

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/gobwas/ws"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/web/intake"
	"kleeblatt/internal/web/longpoll"
	"kleeblatt/internal/web/pipe"
	"kleeblatt/internal/web/pool"
)

// A pollingGateway refuses WebSocket, and serves long polling with the nodes' own code. It turns
// each transport into a WebSocket to a proxy, so that the scenarios observe and disturb the same
// messages as without it.
type pollingGateway struct {
	proxy    *proxy
	listener net.Listener
	polling  *longpoll.Server
	server   http.Server
}

func startPollingGateway(p *proxy) (*pollingGateway, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}

	g := &pollingGateway{proxy: p, listener: listener}
	g.polling = longpoll.New(longpoll.Config{
		Dial:         g.dial,
		MaxBodyBytes: pipe.MaxMessageBytes,
		BodyReader:   intake.New(pool.New(1<<30, pool.FullError{})),
		CheckOrigin:  func(*http.Request) error { return nil },
	})
	g.server.Handler = g.polling
	go g.server.Serve(listener)
	return g, nil
}

// urls returns the URLs for the client. Each has its number twice, because long polling replaces
// the last segment of the path.
func (g *pollingGateway) urls() (urls []any) {
	for i := range g.proxy.nodeURLs {
		urls = append(urls, fmt.Sprintf("ws://%s/%d/%[2]d", g.listener.Addr(), i+1))
	}
	return urls
}

func (g *pollingGateway) close() {
	g.server.Close()
	g.polling.Close()
}

// dial returns a RawSocket connection that leads to the proxy.
func (g *pollingGateway) dial(r *http.Request) (net.Conn, error) {
	path, _, _ := strings.Cut(r.URL.Path, longpoll.PathPrefix)
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		var handshake [4]byte
		if _, err := io.ReadFull(far, handshake[:]); err != nil {
			return
		}

		subprotocol := "wamp.2." + wamp.Serializer(handshake[1]&0x0F).String()
		socket, err := dialNode(r.Context(), fmt.Sprintf("ws://%s%s", g.proxy.listener.Addr(), path), subprotocol)
		if err != nil {
			return
		}
		defer socket.conn.Close()

		far.Write(handshake[:])
		transport := pipe.New(far, nil)
		go copyToWebSocket(socket, transport)
		copyFromWebSocket(transport, socket)
	}()
	return near, nil
}

func copyToWebSocket(to *webSocket, from *pipe.Conn) {
	defer to.closeWrite()
	opCode := ws.OpBinary
	if to.serializer == wamp.JSON {
		opCode = ws.OpText
	}

	for {
		if _, err := from.NextMessageSize(); err != nil {
			return
		}
		data, err := from.ReadMessage()
		if err != nil {
			return
		}
		to.write(ws.NewFrame(opCode, true, data), nil)
	}
}

func copyFromWebSocket(to *pipe.Conn, from *webSocket) {
	for {
		frame, err := from.read()
		switch {
		case err != nil || frame.Header.OpCode == ws.OpClose:
			return
		case frame.Header.OpCode == ws.OpPing:
			from.write(ws.NewPongFrame(frame.Payload), nil)
		case frame.Header.OpCode.IsData() && len(frame.Payload) > 0:
			to.Write(nil, frame.Payload)
		}
	}
}

//go:build !slim

package node

import (
	"net"
	"net/http"
	"slices"
	"strings"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/config"
	"kleeblatt/internal/telemetry"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/web/bridge"
	"kleeblatt/internal/web/longpoll"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
)

// web is what takes HTTP requests on the client ports: the bridge, long polling, both or none.
type web struct {
	bridge   *bridge.Bridge   // nil: none
	longpoll *longpoll.Server // nil: none
}

// check says what the configuration asks for and this build does not have.
func (*web) check(*config.Config) error { return nil }

// open makes what the configuration asks for; nil where that is nothing.
func (w *web) open(n *Node) http.Handler {
	w.bridge, w.longpoll = n.newBridge(), n.newLongPoll()
	switch {
	case w.longpoll == nil && w.bridge == nil:
		return nil
	case w.longpoll == nil:
		return w.bridge
	}
	return w
}

// ServeHTTP implements http.Handler where there is long polling.
func (w *web) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	switch {
	case strings.HasPrefix(r.URL.Path, longpoll.Prefix):
		w.longpoll.ServeHTTP(out, r)
	case w.bridge != nil:
		w.bridge.ServeHTTP(out, r)
	default:
		http.Error(out, "not found: this port serves only "+longpoll.Prefix+"open and WebSocket", http.StatusNotFound)
	}
}

// renew forgets who has proven itself.
func (w *web) renew() {
	if w.bridge != nil {
		w.bridge.Renew()
	}
}

func (w *web) close() {
	if w.bridge != nil {
		w.bridge.Close()
	}
	if w.longpoll != nil {
		w.longpoll.Close()
	}
}

// newLongPoll is what carries WAMP in HTTP requests, nil where there is none.
func (n *Node) newLongPoll() *longpoll.Server {
	if n.cfg.LongPoll != config.LongPollOn && n.cfg.LongPoll != config.LongPollAccepted {
		return nil
	}
	return longpoll.New(longpoll.Config{
		Dial: func(r *http.Request) (net.Conn, error) {
			client, _ := transport.ClientOf(r)
			return n.server.PipeFor(client)
		},
		Key: func(r *http.Request) uint64 {
			_, key := transport.ClientOf(r)
			return key
		},
		BodyBytes: n.cfg.Limits.BodyBytes, TooLarge: n.countLargeBody, PerAddress: n.cfg.Limits.ConnectionsPerAddress,
		Judge: transport.JudgePage, Accepted: n.cfg.LongPoll == config.LongPollAccepted,
	})
}

// newBridge is what takes HTTP requests, nil where there is none.
func (n *Node) newBridge() *bridge.Bridge {
	if n.cfg.Bridge == "" {
		return nil
	}
	return bridge.New(bridge.Config{
		Dial: func(client bridge.Client) (net.Conn, error) {
			if client == bridge.Several {
				client.Address = transport.Untold
			}
			return n.server.PipeFor(transport.Client{Address: client.Address, Secure: client.Secure, Quiet: true})
		},
		Client: func(r *http.Request) bridge.Client {
			client, _ := transport.ClientOf(r)
			return bridge.Client{Address: client.Address, Secure: client.Secure, Network: loginNetwork(client.Address)}
		},
		Realm: n.cfg.Bridge, BodyBytes: n.cfg.Limits.BodyBytes, TooLarge: n.countLargeBody, HelloTimeout: n.cfg.Limits.HelloTimeout,
		Judge: transport.JudgePage, LikeCrossbar: n.likeCrossbar,
		Throttle: n.throttle, Genuine: n.keys.tokens.genuine,
		Refused: func(from bridge.Client, authID, realm, reason, text string) {
			if text == auth.BadToken.Text { // the worker has told the cause
				return
			}
			e := worker.End{Cause: worker.EndRouter, Realm: realm, AuthID: authID, Reason: reason, Text: text}
			n.clients.Ended(&e, new(telemetry.NewClient(from.Address, false, 0)), 0)
		},
	})
}

// likeCrossbar says whether clients of a realm were written for crossbar.
func (n *Node) likeCrossbar(realm string) bool {
	realms := n.Realms()
	i := slices.IndexFunc(realms, func(r config.Realm) bool { return r.Name == realm })
	if i < 0 {
		i = slices.IndexFunc(realms, func(r config.Realm) bool { return wamp.RealmFits(r.Name, realm) })
	}
	return i >= 0 && realms[i].Like == config.LikeCrossbar
}

func (n *Node) countLargeBody() { n.oversized.bodies.Add(1) }

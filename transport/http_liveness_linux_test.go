//go:build !portable

package transport

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"
)

// An endless response ends when its client has vanished with data in flight, with or without TLS.
// That of a live client continues.
func TestVanishedHTTPClients(t *testing.T) {
	ownNetwork(t, "10.9.0.1", "10.9.0.2", "10.9.0.3")
	port, user := quicListener(t)
	user = user.Clone()
	user.NextProtos = nil
	user.ServerName = "127.0.0.1"

	vanished := make(chan struct{})
	ended := make(chan string, 3)
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		<-vanished
		w.Write([]byte("an event"))
		w.(http.Flusher).Flush()
		<-r.Context().Done()
		ended <- r.URL.Path
	})
	listeners := []Listener{{URL: "ws://10.9.0.1:0/ws"}, {URL: "wss://10.9.0.1:0/ws", TLS: port.TLS}}
	s := serve(t, Config{
		Listeners: listeners,
		HTTP:      handler,
		Limits:    Limits{PingInterval: time.Second, PongTimeout: time.Second},
	}, &hooks{})

	request := func(from string, listener int) net.Conn {
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		nc, err := d.Dial("tcp", s.Addrs()[listener].String())
		if err != nil {
			t.Fatal(err)
		}
		if listeners[listener].TLS != nil {
			nc = tls.Client(nc, user)
		}

		fmt.Fprintf(nc, "GET /%s HTTP/1.1\r\nHost: node\r\n\r\n", from)
		if _, err := http.ReadResponse(bufio.NewReader(nc), nil); err != nil {
			t.Fatal(err)
		}
		return nc
	}
	defer request("10.9.0.3", 0).Close()
	defer request("10.9.0.2", 0).Close()
	defer request("10.9.0.2", 1).Close()

	// Two clients vanish before their event is written.
	ip(t, "route", "del", "local", "10.9.0.2", "table", "local")
	ip(t, "route", "add", "blackhole", "10.9.0.2/32", "table", "local")
	close(vanished)

	for range 2 {
		if path := recv(t, ended); path != "/10.9.0.2" {
			t.Errorf("the response to %s has ended, want only those of the vanished 10.9.0.2 to end", path)
		}
	}
	if len(ended) > 0 {
		t.Error("all three responses have ended, want that of the live client to continue")
	}
}

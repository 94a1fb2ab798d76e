package bench

import (
	"context"
	"crypto/tls"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// BenchmarkPath measures the cost of a message on each transport of a real node, including the
// client's work. An op is a publication to one subscriber (event) or a call (call), with 64 of them
// per write.
func BenchmarkPath(b *testing.B) {
	urls := listenAll(b)
	for _, scheme := range []string{"ws", "rs", "unix", "wss", "rss", "quic"} {
		for _, s := range []wamp.Serializer{wamp.MsgPack, wamp.CBOR, wamp.JSON} {
			if s != wamp.MsgPack && scheme != "ws" {
				continue // the one does not depend on the other
			}
			o, err := client.NewBareSessionOpener(client.Config{
				URLs:       []string{urls[scheme]},
				Serializer: s,
				TLS:        &tls.Config{InsecureSkipVerify: true},
			})
			if err != nil {
				b.Fatal(err)
			}
			b.Run(scheme+"/"+s.String()+"/event", func(b *testing.B) { events(b, o, o) })
			b.Run(scheme+"/"+s.String()+"/call", func(b *testing.B) { calls(b, o, o) })
		}
	}
}

// BenchmarkRelay is like BenchmarkPath, but from one node to another.
func BenchmarkRelay(b *testing.B) {
	words := []string{
		"--listen", "ws://127.0.0.1:0/ws", "--admin", "off", "--gossip", "127.0.0.1:0", "--link", "127.0.0.1:0",
		"--workers", "1",
	}
	first := nodetest.Start(b, words...)
	second := nodetest.Start(b, append(words, "--join", first.GossipAddr())...)
	var o [2]*client.BareSessionOpener
	for i, n := range []interface{ URLs() []string }{first, second} {
		var err error
		o[i], err = client.NewBareSessionOpener(client.Config{URLs: n.URLs(), Serializer: wamp.MsgPack})
		if err != nil {
			b.Fatal(err)
		}
	}
	b.Run("event", func(b *testing.B) { events(b, o[0], o[1]) })
	b.Run("call", func(b *testing.B) { calls(b, o[0], o[1]) })
}

// barrier is how long a receiver may wait until the other node knows of it, in milliseconds.
const barrier = 20_000

// listenAll starts a node with a port of each kind, and returns their URLs by scheme.
func listenAll(b *testing.B) map[string]string {
	dir := platform.SocketDir(b)
	cert, key, err := certs.Loopback().Write(dir, "cert")
	if err != nil {
		b.Fatal(err)
	}
	n := nodetest.Start(b, "--listen", "ws://127.0.0.1:0/ws", "--listen", "rs://127.0.0.1:0", "--listen", "unix://"+
		filepath.Join(dir, "s"),
		// leave the other CPU to the client
		"--listen", "wss://127.0.0.1:0/ws", "--listen", "rss://127.0.0.1:0", "--listen", "quic://127.0.0.1:0", "--cert",
		cert, "--key", key, "--admin", "off", "--gossip", "off", "--workers", "1")
	urls := map[string]string{}
	for _, u := range n.URLs() {
		scheme, _, _ := strings.Cut(u, ":")
		urls[scheme] = u
	}
	return urls
}

// perWrite is how many messages go in one write.
const perWrite = 64

func open(b *testing.B, o *client.BareSessionOpener) *client.BareSession {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	s, err := o.Open(ctx, 0, client.BareOptions{})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(s.Close)
	return s
}

// askOne sends one request and waits for its response.
func askOne(b *testing.B, s *client.BareSession, want wamp.MessageType, build func(dst []byte, request uint64) []byte) {
	if _, err := s.QueueRequest(build); err != nil {
		b.Fatal(err)
	}
	if err := flushAndAwaitResponse(s, want); err != nil {
		b.Fatal(err)
	}
}

// rounds sends perWrite requests on from and flushes, and then receives as many messages of type
// want on to. It repeats that for b.N messages.
func rounds(
	b *testing.B,
	from, to *client.BareSession,
	want wamp.MessageType,
	build func(dst []byte, request uint64) []byte,
) {
	var m codec.Message
	b.ReportAllocs()
	b.ResetTimer()
	for done := 0; done < b.N; done += perWrite {
		for range perWrite {
			from.QueueRequest(build)
		}
		if err := from.Flush(); err != nil {
			b.Fatal(err)
		}
		for range perWrite {
			if err := to.Receive(&m); err != nil || m.Type != want {
				b.Fatalf("received %v (error %v), want %v", m.Type, err, want)
			}
		}
	}
}

func events(b *testing.B, from, to *client.BareSessionOpener) {
	sub := open(b, to)
	pub := open(b, from)
	s := pub.Serializer()
	askOne(b, sub, wamp.Subscribed, func(dst []byte, request uint64) []byte {
		return codec.AppendSubscribeWithOptions(dst, s, request, &codec.SubscribeOptions{BarrierTimeoutMillis: barrier},
			"com.example.path")
	})
	body := newStampedPayload(s, 128)
	rounds(b, pub, sub, wamp.Event, func(dst []byte, request uint64) []byte {
		return codec.AppendPublish(dst, s, request, nil, "com.example.path", body.Payload)
	})
}

func calls(b *testing.B, from, to *client.BareSessionOpener) {
	callee := open(b, to)
	caller := open(b, from)
	s := caller.Serializer()
	askOne(b, callee, wamp.Registered, func(dst []byte, request uint64) []byte {
		return codec.AppendRegister(dst, s, request, &codec.RegisterOptions{BarrierTimeoutMillis: barrier},
			"com.example.path")
	})
	echoed := make(chan struct{})
	go func() {
		defer close(echoed)
		var m codec.Message
		for callee.Receive(&m) == nil {
			callee.QueueMessage(func(dst []byte) []byte {
				return codec.AppendYield(dst, s, m.Request, false, m.Payload)
			})
			if !callee.More() && callee.Flush() != nil {
				return
			}
		}
	}()
	body := newStampedPayload(s, 128)
	rounds(b, caller, caller, wamp.Result, func(dst []byte, request uint64) []byte {
		return codec.AppendCall(dst, s, request, nil, "com.example.path", body.Payload)
	})
	callee.Close()
	<-echoed
}

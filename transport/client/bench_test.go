package client_test

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/transport/client"
)

func dialMsgPack(b *testing.B) *client.Client {
	c, err := client.Dial(b.Context(), urls, &client.Options{Serializer: client.MsgPack})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { c.Close() })
	return c
}

// plain selects a publication without a response.
var plain = &client.PublishOptions{NoWait: true, NoOnce: true}

// BenchmarkKeptEvents measures the delivery and decoding of one event, including the work of the
// node.
func BenchmarkKeptEvents(b *testing.B) {
	const subscribers, burst = 20, 32
	for _, size := range []int{128, 1024} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			decoded := make(chan error, subscribers*burst)
			for range subscribers {
				_, err := dialMsgPack(b).Subscribe(b.Context(), "bench.events", &client.SubscribeOptions{Keep: true},
					func(e *client.Event) {
						var text string
						decoded <- e.Decode(&text)
					})
				if err != nil {
					b.Fatal(err)
				}
			}

			publisher := dialMsgPack(b)
			text := strings.Repeat("a", size)

			b.ReportAllocs()
			b.ResetTimer()
			for sent := 0; sent < b.N; sent += subscribers * burst {
				for range burst {
					if err := publisher.Publish(b.Context(), "bench.events", plain, text); err != nil {
						b.Fatal(err)
					}
				}

				for range subscribers * burst {
					if err := <-decoded; err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}

// BenchmarkRequests measures the requests of one goroutine, including the work of the node.
func BenchmarkRequests(b *testing.B) {
	server := certs.Loopback()
	cert, key, err := server.Write(b.TempDir(), "server")
	if err != nil {
		b.Fatal(err)
	}
	n := nodetest.Start(b, "--admin", "off", "--gossip", "off", "--cert", cert, "--key", key,
		"--listen", "ws://127.0.0.1:0/ws", "--listen", "wss://127.0.0.1:0/ws")

	for _, url := range n.URLs() {
		c, err := client.Dial(b.Context(), []string{url}, &client.Options{TLS: &tls.Config{RootCAs: server.Pool()}})
		if err != nil {
			b.Fatal(err)
		}
		defer c.Close()

		scheme, _, _ := strings.Cut(url, ":")
		measure := func(name string, request func() error) {
			b.Run(scheme+"/"+name, func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					if err := request(); err != nil {
						b.Fatal(err)
					}
				}
			})
		}

		measure("publish", func() error { return c.Publish(b.Context(), "bench.events", plain) })
		measure("call", func() error {
			_, err := c.Call(b.Context(), "wamp.session.count", nil)
			return err
		})
	}
}

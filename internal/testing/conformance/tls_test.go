package conformance

import (
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

func TestTRP_10_RAW_14_TLS(t *testing.T) {
	cert, key, pool := certificate(t)
	alone(t, func(p *place) {
		for i, u := range p.nodes[0].URLs()[1:] { // skips the default listener
			for _, how := range []speech{{ser: wamp.MsgPack, nibble: 15}, {ser: wamp.JSON, ws: true}} {
				if i == 1 && how.ws {
					continue // rss
				}
				parsed, err := url.Parse(u)
				if err != nil {
					t.Fatal(err)
				}
				c, err := tls.Dial("tcp", parsed.Host, &tls.Config{RootCAs: pool})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { c.Close() })
				s := &peer{t: t, name: u, conn: c, ser: how.ser}
				if how.ws {
					s.wire, err = openWebSocket(c, how.ser, false)
				} else {
					s.wire, err = openRaw(c, how.ser, how.nibble)
				}
				if err != nil {
					t.Fatal(err)
				}
				s.hello(realm, allRoles).goodbye()
			}
		}
	}, "--listen", "wss://127.0.0.1:0/ws", "--listen", "rss://127.0.0.1:0", "--cert", cert, "--key", key)
}

// certificate creates a self-signed certificate for 127.0.0.1.
func certificate(t *testing.T) (certFile, keyFile string, pool *x509.CertPool) {
	t.Helper()
	c := certs.Loopback()
	certFile, keyFile, err := c.Write(t.TempDir(), "cert")
	if err != nil {
		t.Fatal(err)
	}
	return certFile, keyFile, c.Pool()
}

// Each stream of a QUIC connection is an independent transport.
func TestMUX_01_OverQUIC(t *testing.T) {
	cert, key, pool := certificate(t)
	alone(t, func(p *place) {
		for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
			o, err := client.NewBareSessionOpener(client.Config{
				URLs:       p.nodes[0].URLs()[1:],
				Realm:      realm,
				Serializer: s,
				TLS:        &tls.Config{RootCAs: pool},
			})
			if err != nil {
				t.Fatal(err)
			}
			a := openBare(t, o)
			b := openBare(t, o)
			if a.ID() == b.ID() {
				t.Errorf("two sessions have the id %d", a.ID())
			}
			a.Close()
			b.QueueRequest(func(dst []byte, request uint64) []byte {
				return codec.AppendSubscribe(dst, s, request, "com.example.topic", wamp.Exact)
			})
			if err := b.Flush(); err != nil {
				t.Fatal(err)
			}
			var m codec.Message
			if err := b.Receive(&m); err != nil || m.Type != wamp.Subscribed {
				t.Errorf("after the other session closed, subscribing in %v returned %v (error %v), want SUBSCRIBED",
					s, m.Type, err)
			}
			b.Close()
		}
	}, "--listen", "quic://127.0.0.1:0", "--cert", cert, "--key", key)
}

func openBare(t *testing.T, o *client.BareSessionOpener) *client.BareSession {
	t.Helper()
	b, err := o.Open(t.Context(), 0, client.BareOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

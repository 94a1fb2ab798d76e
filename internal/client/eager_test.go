package client

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"io"
	"net"
	"testing"

	"kleeblatt/internal/testing/certs"
)

func TestWriteContinuesAfterTheSocketWasFull(t *testing.T) {
	certificate := certs.Loopback()
	for _, scheme := range []string{"rs", "rss"} {
		t.Run(scheme, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer listener.Close()
			if scheme == "rss" {
				listener = tls.NewListener(listener, &tls.Config{Certificates: []tls.Certificate{certificate.TLS()}})
			}

			isFull := make(chan struct{})
			received := make(chan []byte, 1)
			go func() {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				defer conn.Close()

				conn.Write(nil) // completes a TLS handshake
				<-isFull
				data, _ := io.ReadAll(conn)
				received <- data
			}()

			e, _ := parseEndpoint(scheme + "://" + listener.Addr().String())
			conn, err := dialConn(patient(t), e, &tls.Config{RootCAs: certificate.Pool()}, func() {})
			if err != nil {
				t.Fatal(err)
			}

			var sent []byte
			w := newEagerWriter(conn)
			for isWritten := true; isWritten; {
				chunk := make([]byte, 100_000)
				rand.Read(chunk)
				sent = append(sent, chunk...)
				isWritten = w.start(chunk)
			}
			close(isFull)
			if err := w.finish(); err != nil {
				t.Errorf("finishing the write: %v", err)
			}
			conn.Close()

			if data := <-received; !bytes.Equal(data, sent) {
				t.Errorf("the %d received bytes differ from the %d sent ones", len(data), len(sent))
			}
		})
	}
}

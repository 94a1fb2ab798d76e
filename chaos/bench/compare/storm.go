package compare

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"sync"
	"time"
)

// rsaCertificate returns a self-signed certificate for localhost with a 2048-bit RSA key. Such a
// key is common, and its handshake costs the server much more than the client.
var rsaCertificate = sync.OnceValues(func() (cert, key string) {
	secret, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		panic(err)
	}
	template := &x509.Certificate{
		DNSNames:  []string{"localhost"},
		NotBefore: time.Now().Add(-time.Hour),
		NotAfter:  time.Now().Add(24 * time.Hour),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, secret.Public(), secret)
	if err != nil {
		panic(err)
	}
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return encode("CERTIFICATE", der), encode("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(secret))
})

// handshakeStorm measures the delay of events while 2,000 clients start a TLS handshake at once.
// All send the same ClientHello, so that their own computations do not spread the storm out.
func (t *trial) handshakeStorm(ctx context.Context) ([]float64, error) {
	c, err := t.launch(ctx, setup{clientTLS: rsaCertificate})
	if err != nil {
		return nil, err
	}
	hello, err := clientHello(ctx)
	if err != nil {
		return nil, err
	}
	conns := make([]net.Conn, t.scaled(2000))
	for i := range conns {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", c.Fill(0, "{host}:{status}"))
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { conn.Close() })
		conns[i] = conn
	}
	delay, err := c.longestDelay(ctx, func() error {
		for _, conn := range conns {
			if _, err := conn.Write(hello); err != nil {
				return err
			}
		}
		for i, conn := range conns {
			if _, err := conn.Read(make([]byte, 1)); err != nil {
				return fmt.Errorf("handshake %d got no response: %w", i, err)
			}
		}
		return nil
	})
	return []float64{delay}, err
}

// clientHello returns the first record of a TLS client.
func clientHello(ctx context.Context) ([]byte, error) {
	near, far := net.Pipe()
	defer far.Close()
	go tls.Client(near, &tls.Config{ServerName: "localhost"}).HandshakeContext(ctx)
	hello := make([]byte, 16<<10)
	n, err := far.Read(hello)
	return hello[:n], err
}

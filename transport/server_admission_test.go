package transport

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/base/logsample"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/testutil"
)

// An address at its limit is logged once, with the option's name. After a few addresses, further
// refusals are only counted.
func TestRefusalsAreLoggedAndSampled(t *testing.T) {
	var log bytes.Buffer
	s, err := New(Config{
		Loops: 1, NewHandler: func(int, Loop) Handler {
			return &hooks{}
		}, Limits: Limits{ConnectionsPerAddressMax: 1, ConnectionsMax: 1000},
		Log: slog.New(slog.NewTextHandler(&log, nil)),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.closePollers()
	defer s.logSampler.Close()

	for range 3 {
		for key := uint64(0xffff<<32 | 10<<24 | 9); key < 0xffff<<32|10<<24|109; key++ {
			s.admitConn(&connSource{listener: &listener{}, addressKey: key})
		}
	}

	if n := strings.Count(log.String(), "10.0.0.9 "); n != 1 {
		t.Errorf("the log names the first address %d times, want once: %s", n, log.String())
	}
	if !strings.Contains(log.String(), "limits.connections_per_address") {
		t.Errorf("the log does not name the setting: %s", log.String())
	}
	if n := strings.Count(log.String(), "\n"); n != logsample.MaxLoggedPerInterval {
		t.Errorf("the log has %d lines, want %d", n, logsample.MaxLoggedPerInterval)
	}

	s.logSampler.Close()
	if !strings.Contains(log.String(), "times=190 addresses=100") {
		t.Errorf("the log does not count the other 190 refusals of 100 addresses: %s", log.String())
	}
}

func TestAddressText(t *testing.T) {
	for key, want := range map[uint64]string{
		0xffff<<32 | 10<<24 | 9<<16 | 8<<8 | 7: "10.9.8.7",
		0x20010db8_00000001:                    "2001:db8:0:1::/64",
	} {
		if got := addressText(key); got != want {
			t.Errorf("the address key %#x is printed as %s, want %s", key, got, want)
		}
	}
}

// TestDescriptorsAreReserved checks that the last file descriptors are reserved for links. The
// first clients above the limit still get an error response.
func TestDescriptorsAreReserved(t *testing.T) {
	s := &Server{fdBudget: newFDBudget(800)}
	s.cfg.Log = slog.New(slog.DiscardHandler)

	for fd, want := range map[int]struct{ admitted, overLimit bool }{
		-1:  {true, false},
		699: {true, false},
		700: {true, true},
		749: {true, true},
		750: {false, true},
		799: {false, true},
	} {
		client := connSource{listener: &listener{}}
		if ok := s.admitDescriptor(&client, fd); ok != want.admitted {
			t.Errorf("descriptor %d: a client is admitted: %v, want %v", fd, ok, want.admitted)
		}
		if client.overLimit != want.overLimit {
			t.Errorf("descriptor %d: a client is over the limit: %v, want %v", fd, client.overLimit, want.overLimit)
		}

		link := connSource{listener: &listener{forLinks: true}}
		if !s.admitDescriptor(&link, fd) {
			t.Errorf("descriptor %d: a link is refused, want it admitted", fd)
		}
		if link.overLimit {
			t.Errorf("descriptor %d: a link is over the limit, want it to use the reserve", fd)
		}
	}
}

// Every client that is refused before it can join is logged with its address and the reason.
func TestRefusedClientsAreLogged(t *testing.T) {
	parallel(t)
	for reason, request := range map[string]string{
		"used a protocol that this port does not support":   "\x01\x02\x03\x04",
		"its RawSocket handshake requests an unsupported":   "\x7f\xff\x00\x00",
		"WebSocket handshake failed: no WebSocket endpoint": strings.Replace(handshake, "GET /", "GET /nowhere", 1),
		"its handshake timed out":                           "GET /ws HTTP/1.1\r\n",
		"received a plain HTTP request":                     "GET /ws HTTP/1.1\r\nHost: x\r\n\r\n",
	} {
		timeout := patience
		if reason == "its handshake timed out" {
			timeout = time.Second
		}

		var log testutil.Log
		s := serve(t, Config{
			Log:    slog.New(slog.NewTextHandler(&log, nil)),
			Limits: Limits{HandshakeTimeout: timeout},
		}, nil)

		c := connect(t, s.Addrs()[0])
		c.put([]byte(request)...)

		waitFor(t, "the reason in the log", func() bool { return strings.Contains(log.String(), reason) })
		if address := "address=" + c.LocalAddr().String(); !strings.Contains(log.String(), address) {
			t.Errorf("%s: the log lacks %s: %s", reason, address, &log)
		}
		if !strings.Contains(log.String(), "level=WARN") {
			t.Errorf("%s: the refusal was not logged as a warning: %s", reason, &log)
		}
	}
}

// A client's rejection of the node's certificate is logged for the operator.
func TestRefusedCertificateIsLogged(t *testing.T) {
	var log testutil.Log
	conf := &tls.Config{Certificates: []tls.Certificate{certs.Loopback().TLS()}}
	s := serve(t, Config{
		Log:       slog.New(slog.NewTextHandler(&log, nil)),
		Listeners: []Listener{{URL: "wss://127.0.0.1:0/ws", TLS: conf}},
	}, nil)

	if _, err := tls.Dial("tcp", s.Addrs()[0].String(), &tls.Config{RootCAs: x509.NewCertPool()}); err == nil {
		t.Fatal("a client without roots accepted the certificate, want its handshake to fail")
	}
	waitFor(t, "the failed handshake in the log", func() bool {
		return strings.Contains(log.String(), "TLS handshake failed: remote error: tls: ")
	})
}

// A busy peer opens a dozen connections, which a low limit for the clients of one address must not
// refuse.
func TestLinksExceedTheLimitPerAddress(t *testing.T) {
	s := &Server{connsPerAddress: map[uint64]int32{}, logSampler: logsample.New(slog.New(slog.DiscardHandler))}
	defer s.logSampler.Close()
	s.cfg.Log = slog.New(slog.DiscardHandler)
	s.cfg.Limits = Limits{ConnectionsMax: 1000, ConnectionsPerAddressMax: 2}

	admitted := func(link bool) (n int) {
		for s.admitConn(&connSource{listener: &listener{forLinks: link}, addressKey: 1}) {
			n++
		}
		return n
	}

	if clients := admitted(false); clients != 2 {
		t.Errorf("%d clients of one address were admitted, want 2", clients)
	}
	if links := admitted(true); links < 12 || links > 100 {
		t.Errorf("%d links of one address were admitted, want 12 to 100", links)
	}
}

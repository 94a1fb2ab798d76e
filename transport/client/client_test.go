package client_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/transport/client"
)

func patient(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func dial(t *testing.T, url string, o *client.Options) *client.Client {
	t.Helper()
	c, err := client.Dial(patient(t), []string{url}, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

const users = `
users:
  - {authid: joe, role: r, ticket: ticket1, wampcra: {secret: secret1, salt: salt123, iterations: 1000}, scram: pencil, cryptosign: PUBLIC}
  - {authid: ann, role: r, scram: {password: ink, kdf: argon2id13, iterations: 1, memory: 64}}
  - {authid: box, role: r, certificate: DIGEST}
`

// TestLogins checks that every authentication method admits the right clients, over every
// transport.
func TestLogins(t *testing.T) {
	key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{7}, ed25519.SeedSize))
	server := certs.Loopback()
	box := certs.New(x509.Certificate{
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		IsCA:                  true,
		BasicConstraintsValid: true,
	}, nil)

	dir := platform.SocketDir(t)
	cert, secret, err := server.Write(dir, "server")
	if err != nil {
		t.Fatal(err)
	}
	authority, _, err := box.Write(dir, "box")
	if err != nil {
		t.Fatal(err)
	}

	digest := sha256.Sum256(box.Raw)
	text := strings.NewReplacer("PUBLIC", hex.EncodeToString(key.Public().(ed25519.PublicKey)),
		"DIGEST", hex.EncodeToString(digest[:])).Replace(users)
	file := filepath.Join(dir, "k.yaml")
	testutil.WriteFile(t, file, text)
	n := nodetest.Start(t, "--config", file, "--admin", "off", "--gossip", "off", "--cert", cert, "--key", secret,
		"--client-ca", authority,
		"--listen", "ws://127.0.0.1:0/ws", "--listen", "wss://127.0.0.1:0/ws", "--listen", "rs://127.0.0.1:0",
		"--listen", "rss://127.0.0.1:0",
		"--listen", "quic://127.0.0.1:0", "--listen", "unix://"+filepath.Join(dir, "s"))

	trust := &tls.Config{RootCAs: server.Pool()}
	boxed := &tls.Config{RootCAs: server.Pool(), Certificates: []tls.Certificate{box.TLS()}}
	token := func(context.Context) (string, error) { return "no.token.ever", nil }

	for _, url := range n.URLs() {
		encrypted := !strings.HasPrefix(url, "ws:") && !strings.HasPrefix(url, "rs:") &&
			!strings.HasPrefix(url, "unix:")
		for name, test := range map[string]struct {
			login client.Login
			tls   *tls.Config
			ok    bool
		}{
			"ticket":        {client.Ticket("joe", "ticket1"), trust, true},
			"wampcra":       {client.CRA("joe", "secret1"), trust, true},
			"scram, pbkdf2": {client.Scram("joe", "pencil"), trust, true},
			"scram, argon2": {client.Scram("ann", "ink"), trust, true},
			"cryptosign":    {client.Cryptosign("", key), trust, true},
			"certificate":   {client.Certificate(), boxed, encrypted},
			"nobody":        {client.Login{}, trust, false},
			"wrong ticket":  {client.Ticket("joe", "ticket2"), trust, false},
			"no key":        {client.Cryptosign("joe", nil), trust, false},
			"wrong token":   {client.Token(token), trust, false},
		} {
			c, err := client.Dial(patient(t), []string{url}, &client.Options{Login: test.login, TLS: test.tls})
			if (err == nil) != test.ok {
				t.Errorf("logging in with %s over %s returned %v; want success: %v", name, url, err, test.ok)
			}

			var refused *client.Error
			isFromNode := errors.As(err, &refused) && strings.HasPrefix(refused.URI, "wamp.error.")
			if err != nil && name != "no key" && !isFromNode {
				t.Errorf("logging in with %s over %s returned %v, want a WAMP error from the node", name, url, err)
			}

			if err == nil {
				c.Close()
			}
		}
	}
}

type shape struct {
	Name   string            `json:"name"`
	Corner []float64         `json:"corner"`
	Image  client.Bytes      `json:"image"`
	More   map[string]*shape `json:"more,omitempty"`
	Serial uint64            `json:"serial"`
}

// TestValues checks that values arrive unchanged between clients with any serializers.
func TestValues(t *testing.T) {
	all := []client.Serializer{client.JSON, client.MsgPack, client.CBOR}
	leaf := shape{"leaf", []float64{1, -2.5, 1e100}, []byte("\x00\xffimage\\\""), nil, 1 << 60}
	tree := shape{Name: `"\u0000` + "\u2028", More: map[string]*shape{"leaf": &leaf}}

	for i, serializer := range all {
		callee := dial(t, urls[0], &client.Options{Serializer: serializer})
		caller := dial(t, urls[0], &client.Options{Serializer: all[(i+1)%len(all)]})
		registration, err := callee.Register(patient(t), "com.test.echo", nil,
			func(_ context.Context, inv *client.Invocation) (any, error) { return inv.Values, nil })
		if err != nil {
			t.Fatal(err)
		}

		got, err := caller.Call(patient(t), "com.test.echo", nil, tree, []byte{0, 1, 254}, "ü", nil,
			client.Keywords{"b": []byte("x"), "n": 3})
		if err != nil {
			t.Fatalf("%v: call the echo procedure: %v", serializer, err)
		}

		var back shape
		var raw []byte
		var text string
		nothing := &text
		if err := got.Decode(&back, &raw, &text, &nothing); err != nil {
			t.Fatalf("%v: decode the echo into typed targets: %v", serializer, err)
		}
		if diff := cmp.Diff(tree, back); diff != "" {
			t.Errorf("%v: the echoed struct differs (-want +got):\n%s", serializer, diff)
		}
		if want := []byte{0, 1, 254}; !bytes.Equal(raw, want) {
			t.Errorf("%v: the echoed bytes are %v, want %v", serializer, raw, want)
		}
		if text != "ü" {
			t.Errorf("%v: the echoed text is %q, want ü", serializer, text)
		}
		if nothing != nil {
			t.Errorf("%v: the echoed null left a pointer to %q, want nil", serializer, *nothing)
		}

		var first, second any
		if err := got.Decode(&first, &second); err != nil {
			t.Fatalf("%v: decode the echo into untyped targets: %v", serializer, err)
		}
		if want := []byte{0, 1, 254}; !reflect.DeepEqual(second, want) {
			t.Errorf("%v: the untyped bytes are %#v, want %#v", serializer, second, want)
		}
		image := first.(map[string]any)["more"].(map[string]any)["leaf"].(map[string]any)["image"]
		if want := []byte(leaf.Image); !reflect.DeepEqual(image, want) {
			t.Errorf("%v: the nested untyped bytes are %#v, want %#v", serializer, image, want)
		}

		keywords := client.Keywords{}
		if err := got.DecodeKeywords(&keywords); err != nil {
			t.Errorf("%v: decode the echoed keywords: %v", serializer, err)
		}
		if diff := cmp.Diff(client.Keywords{"b": []byte("x"), "n": 3.0}, keywords); diff != "" {
			t.Errorf("%v: the echoed keywords differ (-want +got):\n%s", serializer, diff)
		}

		if got.Len() != 4 {
			t.Errorf("%v: the echo has %d arguments, want 4", serializer, got.Len())
		}
		if err := got.Decode(&back, &raw, &text, &text, &text); err == nil {
			t.Errorf("%v: decoding four arguments into five targets succeeded, want an error", serializer)
		}

		if err := registration.Unregister(patient(t)); err != nil {
			t.Errorf("%v: unregister the echo procedure: %v", serializer, err)
		}
	}
}

// TestUnencodableValuesAreNotSent checks that neither a caller nor a callee sends a value that JSON
// cannot represent.
func TestUnencodableValuesAreNotSent(t *testing.T) {
	c := dial(t, urls[0], nil)
	for _, args := range [][]any{
		{make(chan int)}, {client.Keywords{"f": func() {}}}, {client.Keywords{}, 1}, {1, client.Args(2)},
	} {
		if err := c.Publish(patient(t), "com.test", nil, args...); err == nil {
			t.Errorf("publishing the arguments %v succeeded, want an error", args)
		}

		_, err := c.Call(patient(t), "com.test", nil, args...)
		if err == nil {
			t.Errorf("a call with the arguments %v succeeded, want an error", args)
		}
		if errors.As(err, new(*client.Error)) {
			t.Errorf("a call with the arguments %v reached the node (%v), want it refused locally", args, err)
		}
	}

	if _, err := c.Register(patient(t), "com.test.channel", nil,
		func(context.Context, *client.Invocation) (any, error) { return make(chan int), nil }); err != nil {
		t.Fatal(err)
	}

	if _, err := c.Call(patient(t), "com.test.channel", nil); !hasURI(err, "wamp.error.runtime_error") {
		t.Errorf("a call with an unencodable result returned %v, want runtime_error", err)
	}
}

// TestCancel checks that a call ends with its context, and that the callee is notified.
func TestCancel(t *testing.T) {
	c := dial(t, urls[0], nil)
	called := make(chan bool)
	ended := make(chan error, 1)
	if _, err := c.Register(patient(t), "com.test.wait", nil,
		func(ctx context.Context, _ *client.Invocation) (any, error) {
			called <- true
			<-ctx.Done()
			ended <- ctx.Err()
			return nil, ctx.Err()
		}); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(patient(t))
	go func() {
		<-called
		cancel()
	}()
	if _, err := c.Call(ctx, "com.test.wait", nil); !errors.Is(err, context.Canceled) {
		t.Errorf("the canceled call returned %v, want context.Canceled", err)
	}

	select {
	case <-ended:
	case <-patient(t).Done():
		t.Error("the callee's context was not canceled")
	}
}

// TestPatterns: options reach the node.
func TestPatterns(t *testing.T) {
	c := dial(t, urls[0], nil)
	heard := make(chan string, 10)
	sub, err := c.Subscribe(patient(t), "com.test..x", &client.SubscribeOptions{Match: client.Wildcard, Keep: true},
		func(e *client.Event) { heard <- e.Topic })
	if err != nil {
		t.Fatal(err)
	}

	id, err := c.PublishAcknowledged(patient(t), "com.test.a.x", &client.PublishOptions{IncludeMe: true})
	if err != nil {
		t.Fatalf("publish to the wildcard subscription: %v", err)
	}
	if id == 0 {
		t.Error("the acknowledged publication has no id")
	}
	if topic := <-heard; topic != "com.test.a.x" {
		t.Errorf("the event has the topic %q, want the concrete com.test.a.x", topic)
	}
	if err := sub.Unsubscribe(patient(t)); err != nil {
		t.Errorf("unsubscribe from the wildcard: %v", err)
	}

	for range 2 {
		if _, err := c.Register(patient(t), "com.test.p.", &client.RegisterOptions{
			Match:  client.Prefix,
			Invoke: client.RoundRobin,
		}, func(_ context.Context, inv *client.Invocation) (any, error) {
			return inv.Procedure, nil
		}); err != nil {
			t.Fatal(err)
		}
	}

	got, err := c.Call(patient(t), "com.test.p.q", nil)
	if err != nil {
		t.Errorf("call the prefix registration: %v", err)
	}
	if got.String() != `["com.test.p.q"]` {
		t.Errorf("the callee got the procedure %v, want the concrete com.test.p.q", got)
	}

	if _, err := c.Subscribe(patient(t), "not a topic", nil, nil); !hasURI(err, "wamp.error.invalid_uri") {
		t.Errorf("subscribing to a topic with spaces returned %v, want invalid_uri", err)
	}
	if _, err := c.Subscribe(patient(t), "a", &client.SubscribeOptions{Match: 7}, nil); err == nil {
		t.Error("subscribing with an unknown Match succeeded, want an error")
	}

	c.Close()
	if err := c.Publish(patient(t), "com.test", nil); !errors.Is(err, client.ErrClosed) {
		t.Errorf("publishing after Close returned %v, want ErrClosed", err)
	}
}

// TestNewest checks that a subscriber with Newest skips events but gets the first and the last,
// until another handler subscribes to all events.
func TestNewest(t *testing.T) {
	c := dial(t, urls[0], nil)
	other := dial(t, urls[0], nil)
	var got []int
	last := make(chan []int)
	handler := func(e *client.Event) {
		var n int
		if err := e.Decode(&n); err != nil {
			t.Errorf("decode the event: %v", err)
		}

		got = append(got, n)
		if n%20 == 19 {
			last <- got
			got = nil
		}
	}
	if _, err := c.Subscribe(patient(t), "com.test.value", &client.SubscribeOptions{Newest: 300 * time.Millisecond},
		handler); err != nil {
		t.Fatal(err)
	}

	publish := func(from int) []int {
		for i := range 20 {
			if err := other.Publish(patient(t), "com.test.value", nil, from+i); err != nil {
				t.Fatal(err)
			}
		}
		return <-last
	}

	events := publish(0)
	if len(events) == 20 {
		t.Error("the subscriber with Newest got all 20 events, want some skipped")
	}
	if events[0] != 0 {
		t.Errorf("the subscriber with Newest got %v, want the event 0 first", events)
	}

	if _, err := c.Subscribe(patient(t), "com.test.value", nil, func(*client.Event) {}); err != nil {
		t.Fatal(err)
	}
	if events := publish(20); len(events) != 20 {
		t.Errorf("want all events for a subscriber without the option, got %v", events)
	}
}

func TestDialErrorNamesURLAndCause(t *testing.T) {
	_, err := client.Dial(patient(t), []string{"unix:///nonexistent/socket"}, nil)
	if !mentions(err, "/nonexistent/socket") {
		t.Errorf("dialing a missing socket returned %v, want an error with its path", err)
	}

	_, err = client.Dial(patient(t), urls, &client.Options{Realm: "nowhere", Wait: true})
	if !hasURI(err, "wamp.error.no_such_realm") {
		t.Errorf("joining an unknown realm returned %v, want no_such_realm", err)
	}
	if !mentions(err, urls[0]) {
		t.Errorf("joining an unknown realm returned %v, want an error with the URL", err)
	}
}

// TestWrongScheme checks that the error suggests the right URL when a client uses TLS on a plain
// port, or a plain WebSocket on a TLS port.
func TestWrongScheme(t *testing.T) {
	cert, key, err := certs.Loopback().Write(t.TempDir(), "server")
	if err != nil {
		t.Fatal(err)
	}
	n := nodetest.Start(t, "--admin", "off", "--gossip", "off", "--cert", cert, "--key", key,
		"--listen", "ws://127.0.0.1:0/ws", "--listen", "wss://127.0.0.1:0/ws", "--listen", "rs://127.0.0.1:0")

	other := map[string]string{"ws": "wss", "wss": "ws", "rs": "rss"}
	for _, url := range n.URLs() {
		scheme, rest, _ := strings.Cut(url, ":")
		_, err := client.Dial(patient(t), []string{other[scheme] + ":" + rest}, nil)
		for _, want := range []string{"TLS", " " + scheme + "://"} {
			if !mentions(err, want) {
				t.Errorf("dialing a %s port with %s returned %v, want an error with %q",
					scheme, other[scheme], err, want)
			}
		}
	}
}

// TestRefusedNotice checks that the notice does not mention an option that the program has not set.
func TestRefusedNotice(t *testing.T) {
	n := client.Notice{
		Kind: client.Refused,
		Name: "com.test",
		Err:  client.NewError("wamp.error.procedure_already_exists", "force_reregister needs the same user"),
	}

	text := n.String()
	if strings.Contains(text, "force") {
		t.Errorf("the notice %q mentions force, which the program has not set", text)
	}
	if want := "another session has registered the procedure"; !strings.Contains(text, want) {
		t.Errorf("the notice is %q, want it to contain %q", text, want)
	}
}

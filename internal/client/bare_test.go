package client

import (
	"strings"
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

func openBare(t *testing.T, f *fake, cfg Config, opt BareOptions) *BareSession {
	t.Helper()
	cfg.URLs = append(cfg.URLs, f.url)
	o, err := NewBareSessionOpener(cfg)
	if err != nil {
		t.Fatal(err)
	}
	b, err := o.Open(patient(t), len(cfg.URLs)-1, opt)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

// TestBare checks that queued messages are sent only by the next flush, requests are numbered, and
// responses are read one at a time.
func TestBare(t *testing.T) {
	f := newFake(t)
	quiet := make(chan struct{})
	tale(t, func() {
		l := f.welcome()
		<-quiet
		l.quiet()
		close(quiet)
		l.expect(`[16,1,{},"com.t"]`)
		l.expect(`[70,9,{}]`)
		l.expect(`[16,2,{},"com.t"]`)
		l.sendf(`[17,1,5]`)
		l.sendf(`[17,2,6]`)
	})
	b := openBare(t, f, Config{URLs: []string{"unix:///nonexistent/socket"}}, BareOptions{ReadBufferBytes: 512})
	if b.ID() != 7 || b.URL() != f.url || b.Serializer() != wamp.JSON {
		t.Errorf("session %d at %s in %s", b.ID(), b.URL(), b.Serializer())
	}
	publish := func(dst []byte, request uint64) []byte {
		return codec.AppendPublish(dst, b.Serializer(), request, nil, "com.t", codec.Payload{})
	}
	answered := make(chan error, 2)
	go func() {
		var m codec.Message
		for range 2 {
			answered <- b.Receive(&m) // also responds to the ping that quiet sends
		}
	}()
	if id, err := b.QueueRequest(publish); id != 1 || err != nil {
		t.Errorf("queueing the first request gave ID %d (error %v), want 1", id, err)
	}
	if err := b.QueueMessage(func(dst []byte) []byte {
		return codec.AppendYield(dst, b.Serializer(), 9, false, codec.Payload{})
	}); err != nil {
		t.Error(err)
	}
	if id, err := b.QueueRequest(publish); id != 2 || err != nil || b.Held() == 0 {
		t.Errorf("queueing the second request gave ID %d (error %v) with %d held, want ID 2 and held data",
			id, err, b.Held())
	}
	quiet <- struct{}{}
	<-quiet
	if err := b.Flush(); err != nil || b.Held() != 0 {
		t.Errorf("flushing returned %v with %d still held, want no error and nothing held", err, b.Held())
	}
	for range 2 {
		if err := <-answered; err != nil {
			t.Error(err)
		}
	}
	b.Close()
	if err := b.Receive(&codec.Message{}); err == nil {
		t.Error("a closed session was read")
	}
}

// TestBareTooLarge checks that a message above the router's limit returns an error, and uses no
// request id.
func TestBareTooLarge(t *testing.T) {
	f := newFake(t)
	tale(t, func() { f.welcome().expect(`[16,1,{},"com.t"]`) })
	b := openBare(t, f, Config{}, BareOptions{})
	topic := strings.Repeat("t", maxMessageBytes)
	for _, topic := range []string{topic, "com.t"} {
		id, err := b.QueueRequest(func(dst []byte, request uint64) []byte {
			return codec.AppendPublish(dst, b.Serializer(), request, nil, topic, codec.Payload{})
		})
		if (err == nil) != (topic == "com.t") || (err == nil && id != 1) {
			t.Errorf("a topic of %d bytes gave ID %d and error %v, want only the short one queued, with ID 1",
				len(topic), id, err)
		}
	}
	if err := b.Flush(); err != nil {
		t.Error(err)
	}
}

func TestBareRefused(t *testing.T) {
	f := newFake(t)
	tale(t, func() {
		l := f.accept()
		l.receive()
		l.sendf(`[3,{},"wamp.error.no_such_realm"]`)
	})
	o, err := NewBareSessionOpener(Config{URLs: []string{f.url}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := o.Open(patient(t), 0, BareOptions{}); !HasURI(err, wamp.ErrNoSuchRealm) {
		t.Error(err)
	}
}

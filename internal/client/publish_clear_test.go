package client

import (
	"testing"
	"testing/synctest"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The client suite covers the calls of an application. Those of the sidecar take another path.
func TestRelayedValueIsNotRetainedAgainAfterItsClear(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cfg Config
		var relay *Relay
		s := newScene(t, &cfg)
		ready := s.start(func() (err error) {
			relay, err = DialRelay(t.Context(), cfg, &RelayLogin{
				Ticket:    func() (string, bool) { return "", false },
				OnWelcome: func(*codec.Message) {},
			})
			return err
		})
		p := s.accept(newRouter, true)
		s.succeeds(ready)
		s.c = relay.client
		defer s.c.Close()

		parse := func(text string) *codec.Message {
			m := new(codec.Message)
			if err := new(codec.Parser).Parse(wamp.JSON, []byte(text), m); err != nil {
				t.Fatalf("parse %s: %v", text, err)
			}
			return m
		}
		value := parse(`[16,1,{"x_retain_for":5000},"job"]`)
		clearing := parse(`[48,2,{},"kleeblatt.retained.clear",["job"]]`)

		forwarded := s.start(func() error {
			defer relay.Flush()
			if err := relay.Publish(value, func(uint64, error) {}); err != nil {
				return err
			}
			_, err := relay.Call(t.Context(), clearing, func(*codec.Message, error) {})
			return err
		})
		p.expect(`[16,#,{"acknowledge":true,"retain":true,"x_retain_for":5000,"x_once":["$stream",1]},"job"]`)
		p.expect(`[48,#,{},"kleeblatt.retained.clear",["job"]]`)
		s.succeeds(forwarded)

		p = p.crash(newRouter)
		p.send(`[17,%d,1]`, p.expect(`[16,#,{"acknowledge":true,"x_once":["$stream",1]},"job"]`))
	})
}

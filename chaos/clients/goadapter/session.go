package goadapter

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	engine "kleeblatt/internal/client"
	"kleeblatt/transport/client"
)

type credentials struct {
	AuthID, Ticket, WampCRA, Scram, Cryptosign string
	Token                                      bool
}

// A session is one client.
type session struct {
	*adapter
	id          int
	client      *client.Client
	lastStarted chan struct{} // closed when the latest task of inPublishingOrder has reached the library

	targetIDsMu sync.Mutex
	// The subscriptions, registrations and rooms by URI, because a notice identifies them by that.
	targetIDsByURI map[string][]int
}

func (a *adapter) connect(c *command) task {
	s := &session{adapter: a, id: c.ID, targetIDsByURI: map[string][]int{}}
	options := &client.Options{
		Realm: c.Realm, Wait: c.Wait, Background: c.Background, Login: s.login(c.Auth), Notify: s.notify,
		ShowErrors:     c.HideErrors != nil && !*c.HideErrors,
		SilenceTimeout: c.Timers["silence"].duration(), TokenTimeout: c.Timers["token"].duration(),
		OnNotRecorded: func(n client.NotRecorded) {
			s.emitEvent(s.id,
				"not_recorded", fields{"topic": n.Topic, "publication": n.Publication, "reason": n.Reason})
		},
	}
	if c.Serializer == "msgpack" {
		options.Serializer = client.MsgPack
	}
	return func() (_ fields, err error) {
		s.client, err = client.Dial(engine.WithTimers(a.ctx, timersOf(c)), c.URLs, options)
		if err == nil {
			a.addTarget(c.ID, s)
		} else if describeError(err)["uri"] == "adapter.error" { // the errors of the network have no common type
			err = client.NewError("wamp.error.network_failure", err.Error())
		}
		return nil, err
	}
}

func timersOf(c *command) engine.Timers {
	timer := func(name string) time.Duration { return c.Timers[name].duration() }
	return engine.Timers{
		MaxBackoff: timer("max_backoff"), StepTimeout: timer("step"), GiveUpAfter: timer("give_up"),
		Keepalive:    timer("keepalive"),
		ReadHoldTime: timer("read"), DrainQuietTime: timer("quiet"), OutboxRecordTimeout: timer("record"),
		MinKeepFor:   time.Millisecond,
		SyncPatience: timer("patience"), SyncHole: timer("hole"), SyncSuspectRefresh: timer("suspect_refresh"),
		HeadStart: timer("head_start"), ClosePatience: timer("close"), MaxStay: timer("stay"),
	}
}

func (s *session) login(c credentials) client.Login {
	switch {
	case c.Token:
		return client.Token(func(ctx context.Context) (string, error) {
			token, err := s.runCallback(ctx, s.id, "token", fields{}, nil)
			return fmt.Sprint(token), err
		})
	case c.Ticket != "":
		return client.Ticket(c.AuthID, c.Ticket)
	case c.WampCRA != "":
		return client.CRA(c.AuthID, c.WampCRA)
	case c.Scram != "":
		return client.Scram(c.AuthID, c.Scram)
	case c.Cryptosign != "":
		seed := make([]byte, ed25519.SeedSize)
		decoded, _ := hex.DecodeString(c.Cryptosign)
		copy(seed, decoded)
		return client.Cryptosign(c.AuthID, ed25519.NewKeyFromSeed(seed))
	}
	return client.Login{}
}

func (s *session) notify(n client.Notice) {
	switch n.Kind {
	case client.Connected:
		s.emitEvent(s.id, "connected", fields{"url": n.URL})
	case client.Lost:
		s.emitEvent(s.id, "lost", nil)
	case client.UserChanged:
		s.emitEvent(s.id, "user_changed", nil)
	case client.SignedOut:
		s.emitEvent(s.id, "closed", describeError(n.Err))
	case client.Revoked:
		s.targetIDsMu.Lock()
		defer s.targetIDsMu.Unlock()
		for _, id := range s.targetIDsByURI[n.Name] {
			s.emitEvent(id, "ended", describeError(n.Err))
		}
		delete(s.targetIDsByURI, n.Name)
	}
}

// addTargetWithURI adds a subscription, registration or room, which the operation named endOp ends.
func (s *session) addTargetWithURI(id int, name string, o operations, endOp string) {
	end := o[endOp]
	o[endOp] = func(c *command) error {
		s.targetIDsMu.Lock()
		s.targetIDsByURI[name] = slices.DeleteFunc(s.targetIDsByURI[name], func(other int) bool { return other == id })
		s.targetIDsMu.Unlock()
		return end(c)
	}
	o["cancel"] = func(*command) error { return nil } // it has come too late
	s.addTarget(id, o)
	s.targetIDsMu.Lock()
	defer s.targetIDsMu.Unlock()
	s.targetIDsByURI[name] = append(s.targetIDsByURI[name], id)
}

func (s *session) startCommand(c *command) task {
	switch c.Op {
	case "close":
		return s.inPublishingOrder(c, c.Timeout, s.client.CloseContext)
	case "flush":
		return s.inPublishingOrder(c, c.Timeout, s.client.Flush)
	case "drain":
		return s.inPublishingOrder(c, c.Timeout, s.drain)
	case "publish":
		return s.inPublishingOrder(c, c.Options.Timeout, func(ctx context.Context) error { return s.publish(ctx, c) })
	case "subscribe":
		return s.cancelable(c, func(ctx context.Context) (fields, error) { return s.subscribe(ctx, c) })
	case "call":
		return s.call(c)
	case "register":
		return func() (fields, error) { return nil, s.register(c) }
	case "stream":
		return s.openRun(c, func(ctx context.Context) (*client.Run, error) {
			return s.client.Stream(ctx, c.Procedure, nil, importPayload(c)...)
		})
	case "attach":
		return s.openRun(c, func(ctx context.Context) (*client.Run, error) {
			return s.client.Attach(ctx, c.Handle, &client.AttachOptions{From: c.From})
		})
	case "outbox":
		return func() (fields, error) { return nil, s.openOutbox(c) }
	case "sync":
		return func() (fields, error) { return nil, s.sync(c) }
	case "join":
		return s.cancelable(c, func(ctx context.Context) (fields, error) { return nil, s.join(ctx, c) })
	}
	return unknownOp(c)
}

// drain succeeds at its timeout, as the adapter protocol requires.
func (s *session) drain(ctx context.Context) error {
	if err := s.client.Drain(ctx); !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return nil
}

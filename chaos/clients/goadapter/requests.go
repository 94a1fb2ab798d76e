package goadapter

import (
	"context"
	"encoding/json"
	"strings"

	"kleeblatt/transport/client"
)

// options holds the options of all requests.
type options struct {
	knownOptions
	custom client.Custom
}

type knownOptions struct {
	Acknowledge, Once *bool
	Retain, Volatile  bool
	ExcludeMe         *bool    `json:"exclude_me"`
	EligibleAuthID    []string `json:"eligible_authid"`

	Match       string
	Keep        *bool
	Last        int
	Newest      millis
	GetRetained bool `json:"get_retained"`

	Timeout              millis
	Idempotent, Progress bool

	Refresh, Spacing millis

	Invoke         string
	Concurrency    int
	DiscloseCaller bool `json:"disclose_caller"`
	Shard          string
	FreeOnCancel   bool `json:"free_on_cancel"`
	IgnoreCancel   bool `json:"ignore_cancel"`

	Resumable    bool
	Buffer       int
	KeepFor      millis `json:"keep_for"`
	PerCaller    int    `json:"per_caller"`
	ShareHandles bool   `json:"share_handles"`
}

func (o *options) UnmarshalJSON(text []byte) error {
	if err := json.Unmarshal(text, &o.custom); err != nil {
		return err
	}
	for name := range o.custom {
		if !strings.HasPrefix(name, "x_") {
			delete(o.custom, name)
		}
	}
	return json.Unmarshal(text, &o.knownOptions)
}

var (
	matchPolicies  = map[string]client.Match{"prefix": client.Prefix, "wildcard": client.Wildcard}
	invokePolicies = map[string]client.Invoke{
		"roundrobin": client.RoundRobin,
		"random":     client.Random,
		"first":      client.First,
		"last":       client.Last,
	}
)

// isTrue and isFalse report whether an option is present, and has that value.
func isTrue(option *bool) bool  { return option != nil && *option }
func isFalse(option *bool) bool { return option != nil && !*option }

func (s *session) publish(ctx context.Context, c *command) error {
	o := &c.Options
	options := &client.PublishOptions{
		Once:      isTrue(o.Once),
		NoOnce:    isFalse(o.Once),
		NoWait:    isFalse(o.Acknowledge),
		Volatile:  o.Volatile,
		Retain:    o.Retain,
		IncludeMe: isFalse(o.ExcludeMe),
		Custom:    &o.custom,
	}
	if o.EligibleAuthID != nil {
		options.Eligible = client.ByUser(o.EligibleAuthID...)
	}
	if isTrue(o.Acknowledge) {
		_, err := s.client.PublishAcknowledged(ctx, c.Topic, options, importPayload(c)...)
		return err
	}
	return s.client.Publish(ctx, c.Topic, options, importPayload(c)...)
}

func (s *session) subscribe(ctx context.Context, c *command) (fields, error) {
	o := &c.Options
	options := &client.SubscribeOptions{
		Match: matchPolicies[o.Match], NoKeep: isFalse(o.Keep), Last: o.Last, Newest: o.Newest.duration(),
		GetRetained: o.GetRetained, Custom: &o.custom,
		OnGap: client.GapFunc(func(g client.Gap) {
			s.emitEvent(c.ID, "gap", fields{"reason": g.Reason, "complete": g.Complete})
		}),
	}
	subscription, err := s.client.Subscribe(ctx, c.Topic, options, func(e *client.Event) {
		event := exportPayload(e.Values)
		event["topic"] = e.Topic
		event["retained"] = e.Retained
		event["cleared"] = e.Cleared
		event["past"] = e.Past
		s.emitEvent(c.ID, "event", event)
		if c.Relay != nil {
			s.relayEvent(c.ID, *c.Relay, e)
		}
	})
	if err != nil {
		return nil, err
	}
	s.addTargetWithURI(c.ID, c.Topic, operations{"unsubscribe": func(*command) error {
		return subscription.Unsubscribe(s.ctx)
	}}, "unsubscribe")
	return fields{"more": subscription.More()}, nil
}

// relayEvent publishes or calls from inside a handler, with the arguments of its event.
func (s *session) relayEvent(id int, relay command, e *client.Event) {
	relay.Args, _ = exportPayload(e.Values)["args"].([]any)

	var err error
	if relay.Procedure != "" {
		options := &client.CallOptions{Idempotent: relay.Options.Idempotent}
		_, err = s.client.Call(s.ctx, relay.Procedure, options, importPayload(&relay)...)
	} else {
		err = s.publish(s.ctx, &relay)
	}

	outcome := exportPayload(e.Values)
	if err != nil {
		outcome["error"] = describeError(err)
	}
	s.emitEvent(id, "relayed", outcome)
}

func (s *session) call(c *command) task {
	o := &c.Options
	options := &client.CallOptions{Idempotent: o.Idempotent, Custom: &o.custom}
	if o.Progress {
		options.Progress = func(v client.Values) { s.emitEvent(c.ID, "progress", exportPayload(v)) }
		options.Restart = func() { s.emitEvent(c.ID, "restart", nil) }
	}
	return s.cancelable(c, func(ctx context.Context) (fields, error) {
		if o.Timeout > 0 {
			var stop context.CancelFunc
			ctx, stop = context.WithTimeout(ctx, o.Timeout.duration())
			defer stop()
		}
		result, err := s.client.Call(ctx, c.Procedure, options, importPayload(c)...)
		return exportPayload(result), err
	})
}

// cancelable returns a task whose context the command "cancel" ends.
func (s *session) cancelable(c *command, request func(context.Context) (fields, error)) task {
	ctx, cancel := context.WithCancel(s.ctx)
	s.addTarget(c.ID, operations{"cancel": func(*command) error {
		cancel()
		return nil
	}})
	return func() (fields, error) {
		defer cancel()
		return request(ctx)
	}
}

func (s *session) register(c *command) error {
	o := &c.Options
	options := &client.RegisterOptions{
		Match: matchPolicies[o.Match], Invoke: invokePolicies[o.Invoke], Concurrency: o.Concurrency,
		DiscloseCaller: o.DiscloseCaller, Custom: &o.custom,
		Shard: o.Shard, FreeOnCancel: o.FreeOnCancel,
	}
	if o.Resumable {
		options.Resumable = &client.ResumableOptions{
			Buffer:       o.Buffer,
			KeepFor:      o.KeepFor.duration(),
			PerCaller:    o.PerCaller,
			ShareHandles: o.ShareHandles,
		}
	}
	registration, err := s.client.Register(s.ctx, c.Procedure, options,
		func(ctx context.Context, call *client.Invocation) (any, error) {
			event := exportPayload(call.Values)
			event["procedure"] = call.Procedure
			event["caller_authid"] = call.CallerAuthID
			event["key"] = call.OutboxKey
			if o.IgnoreCancel {
				stop := context.AfterFunc(ctx, func() { s.emitEvent(c.ID, "canceled", nil) })
				defer stop()
				return s.runCallback(s.ctx, c.ID, "invocation", event, call.Progress)
			}
			return s.runCallback(ctx, c.ID, "invocation", event, call.Progress)
		})
	if err != nil {
		return err
	}
	s.addTargetWithURI(c.ID, c.Procedure, operations{
		"unregister": func(*command) error { return registration.Unregister(s.ctx) },
		"drain":      func(*command) error { return registration.Drain(s.ctx) },
	}, "unregister")
	return nil
}

func (s *session) join(ctx context.Context, c *command) error {
	options := &client.PresenceOptions{State: importValue(c.State)}
	room, err := s.client.Presence(ctx, c.Topic, options, func(members []client.Member, change client.PresenceChange) {
		list := []any{}
		for _, m := range members {
			list = append(list, fields{"authid": m.AuthID, "state": exportFirstArg(m.State)})
		}
		s.emitEvent(c.ID, "members", fields{
			"members": list, "joined": authIDs(change.Joined), "updated": authIDs(change.Updated),
			"left": authIDs(change.Left),
		})
	})
	if err != nil {
		return err
	}
	s.addTargetWithURI(c.ID, c.Topic, operations{
		"update": func(c *command) error { return room.Update(s.ctx, importValue(c.State)) },
		"leave":  func(*command) error { return room.Leave(s.ctx) },
	}, "leave")
	return nil
}

func authIDs(members []client.Member) []string {
	ids := []string{}
	for _, m := range members {
		ids = append(ids, m.AuthID)
	}
	return ids
}

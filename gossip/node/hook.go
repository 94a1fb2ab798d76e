package node

import (
	"encoding/json"
	"fmt"

	"kleeblatt/internal/base/contain"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Kind is the type of a [Message].
type Kind uint8

// The message types that [Config.Hook] receives.
const (
	Publish   = Kind(hook.Publish)
	Call      = Kind(hook.Call) // the hook receives one Call for each chunk of a progressive call invocation
	Testament = Kind(hook.Testament)
)

// Message is a message from one of this node's clients that has passed authorization. Its byte
// slices are valid only until the hook returns. The hook must not modify them, and must copy any
// that it stores.
type Message struct {
	Kind                Kind
	Session             uint64 // the sender's session ID
	Realm, AuthID, Role string // the sender's realm, authid and authrole
	URI                 []byte // the topic or procedure
	Options             []byte // the options as a MessagePack map, or empty
	// Payload is MessagePack regardless of the client's serializer. It is empty, an array of
	// positional arguments, or that array followed by a map of keyword arguments. A payload that
	// the client has encrypted is a single binary value.
	Payload []byte
	Now     int64 // the current Unix time in milliseconds
}

// Decode unmarshals the positional arguments into targets, following the rules of [encoding/json].
// It ignores extra arguments and fails if there are fewer arguments than targets. A binary value is
// decoded as a string that consists of \u0000 and its base64 encoding.
func (m *Message) Decode(targets ...any) error {
	args, _, err := m.payloadAsJSON()
	if err != nil {
		return err
	}
	var list []json.RawMessage
	if err := json.Unmarshal(args, &list); err != nil {
		return fmt.Errorf("the payload is a single binary value, not an argument list: %w", err)
	}
	if len(list) < len(targets) {
		return fmt.Errorf("got %d arguments, want at least %d", len(list), len(targets))
	}
	for i, t := range targets {
		if err := json.Unmarshal(list[i], t); err != nil {
			return fmt.Errorf("argument %d: %w", i, err)
		}
	}
	return nil
}

// DecodeKeywords unmarshals the keyword arguments into target, a pointer to a struct or a map.
func (m *Message) DecodeKeywords(target any) error {
	_, keywords, err := m.payloadAsJSON()
	if err == nil {
		err = json.Unmarshal(keywords, target)
	}
	return err
}

func (m *Message) payloadAsJSON() (args, keywords []byte, err error) {
	args = []byte("[]")
	keywords = []byte("{}")
	p, err := codec.ParsePayload(wamp.MsgPack, m.Payload)
	a, k := codec.SplitPayload(wamp.MsgPack, p)
	if err == nil && a != nil {
		args, err = codec.ToJSON(nil, wamp.MsgPack, a)
	}
	if err == nil && k != nil {
		keywords, err = codec.ToJSON(nil, wamp.MsgPack, k)
	}
	return args, keywords, err
}

// Payload encodes positional and keyword arguments for [Verdict.Payload], following the rules of
// [encoding/json].
func Payload(args []any, keywords map[string]any) ([]byte, error) {
	if args == nil {
		args = []any{}
	}
	text, err := json.Marshal(args)
	if err != nil {
		return nil, err
	}
	b, err := codec.FromJSON(nil, wamp.MsgPack, text)
	if err != nil || len(keywords) == 0 {
		return b, err
	}
	text, err = json.Marshal(keywords)
	if err != nil {
		return nil, err
	}
	return codec.FromJSON(b, wamp.MsgPack, text)
}

// Action specifies how the node handles a message after the hook has run.
type Action uint8

const (
	// Pass routes the message unchanged.
	Pass = Action(hook.Pass)
	// Refuse rejects the message and sends Verdict.Error and Verdict.Text to the client.
	Refuse = Action(hook.Refuse)
	// Drop discards the message silently. The client gets the same response as if there were no
	// subscriber or callee.
	Drop = Action(hook.Drop)
	// Replace routes the message with Verdict.Payload instead of its own payload.
	Replace = Action(hook.Replace)
)

// Verdict is the result of a hook. The zero value passes the message unchanged.
type Verdict struct {
	Action  Action
	Error   string // with Refuse, the error URI that the client receives
	Text    string // with Refuse, a human-readable error message
	Payload []byte // with Replace, the new payload (see [Payload]), which is validated like a client's
}

// hookFactory returns the function that creates a hook for each worker, or nil if Config.Hook is
// not set.
func (c *Config) hookFactory(guard *panicGuard) func() hook.Hook {
	if c.Hook == nil {
		return nil
	}
	hookFunc := c.Hook
	return func() hook.Hook {
		j := &hookAdapter{guard: guard}
		j.runner = guard.newRunner(func() { j.verdict = hookFunc(&j.message) })
		return j
	}
}

// hookAdapter adapts Config.Hook to hook.Hook. It reuses one Message, so that a call does not
// allocate.
type hookAdapter struct {
	guard   *panicGuard
	runner  *contain.Runner // passes message to Config.Hook, and sets verdict
	message Message
	verdict Verdict
}

func (a *hookAdapter) Evaluate(m *hook.Message) hook.Verdict {
	a.message = Message{Kind(m.Kind), m.Session, m.Realm, m.AuthID, m.Role, m.URI, m.Options, m.Payload, m.Now}
	if p := a.runner.Run(); p != nil {
		a.guard.report(partHook, p, "realm", m.Realm, "session", m.Session)
		return hook.Verdict{
			Action: hook.Refuse,
			Failed: true,
			Text:   "the router's hook has panicked on this message; see the router's log for the cause",
		}
	}
	v := &a.verdict
	return hook.Verdict{Action: hook.Action(v.Action), Error: v.Error, Text: v.Text, Payload: v.Payload}
}

package sidecar

import (
	"context"
	"slices"
	"strings"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// maxTranslatedBytes limits the arguments that translateMetaArguments decodes. Those with ids are
// much smaller.
const maxTranslatedBytes = 1 << 10

// translateRecipients makes the program's own id in exclude and eligible mean its current session.
func (p *program) translateRecipients(o *codec.Options) {
	if slices.Contains(o.Exclude, p.sessionID) {
		o.ExcludeMe = true
	}

	if i := slices.Index(o.Eligible, p.sessionID); i >= 0 {
		o.Eligible[i] = p.currentID(p.relay.Context(), p.sessionID)
	}
}

// translateMetaArguments replaces the ids of the program's session and registrations among the
// arguments of a meta procedure.
func (p *program) translateMetaArguments(ctx context.Context, m *codec.Message) {
	procedure := wamp.UnsafeString(m.URI)
	if !strings.HasPrefix(procedure, "wamp.") || len(m.Payload.Raw) > maxTranslatedBytes {
		return
	}

	var args []any
	hasChanged := false
	for _, encoded := range codec.EncodedArguments(p.serializer, m.Payload) {
		if id, isID := codec.ReadValue(p.serializer, encoded).(uint64); isID && p.currentID(ctx, id) != id {
			args = append(args, p.currentID(ctx, id))
			hasChanged = true
		} else {
			args = append(args, codec.EncodedValue(encoded))
		}
	}
	if !hasChanged {
		return
	}

	var kwargs codec.Dict
	_, encodedKwargs := codec.SplitPayload(p.serializer, m.Payload)
	codec.EachDictEntry(p.serializer, encodedKwargs, func(key string, value []byte) {
		kwargs = append(kwargs, codec.DictEntry{Key: key, Value: codec.EncodedValue(value)})
	})
	_, m.Payload = codec.AppendPayload(nil, p.serializer, args, kwargs)
}

// currentID returns the id that the program's session or registration has in the cluster. It
// returns any other id unchanged.
func (p *program) currentID(ctx context.Context, id uint64) uint64 {
	if id == p.sessionID {
		return p.relay.AwaitSessionID(ctx)
	}

	p.mu.Lock()
	r := p.registrations[id]
	p.mu.Unlock()
	if r != nil {
		return r.handle.Load().ID()
	}
	return id
}

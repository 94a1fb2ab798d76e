package worker

import (
	"regexp"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file builds the details about a client's connection and its HELLO for authenticators and the
// session meta API. The keys are those of Autobahn's TransportDetails, which programs written for
// Crossbar read.

const (
	// maxAuthenticatorExtraBytes bounds the authextra that is passed to an authenticator, in
	// MessagePack, because it stays in memory during a challenge. Web servers accept tokens of this
	// size in a header.
	maxAuthenticatorExtraBytes = 16 << 10
	// maxPublicAuthExtraBytes bounds the authextra in session details, in MessagePack, because
	// every node stores it.
	maxPublicAuthExtraBytes = 1 << 10
)

// connectionDetails returns the transport details of a connection. Unknown values are omitted.
func connectionDetails(c *auth.Channel, s wamp.Serializer) codec.Dict {
	var d codec.Dict
	add := func(key string, value any) { d = append(d, codec.DictEntry{Key: key, Value: value}) }
	if c.Peer != "" {
		add("peer", c.Peer)
		add("channel_type", c.Type)
		add("channel_framing", c.Framing)
		add("channel_serializer", s.String())
		add("is_secure", c.Secure)
	}
	if c.Certificate != "" {
		add("auth", codec.Dict{{Key: "certificate", Value: c.Certificate}})
	}
	return d
}

// Connection returns the connection and serializer of an open session of this worker.
func (w *Worker) Connection(sessionID uint64) (c session.Conn, s wamp.Serializer, ok bool) {
	slot, ok := w.core.SessionByID(sessionID)
	if !ok || w.core.Sessions.BySlot[slot].State != session.StateOpen {
		return 0, 0, false
	}
	r := &w.core.Sessions.Receivers[slot]
	return r.Conn, r.Serializer, true
}

// UserOfSession returns the realm and authid of an open session of a worker.
func (w *Worker) UserOfSession(session uint64) (realm, authID string, ok bool) {
	slot, ok := w.core.SessionByID(session)
	if !ok {
		return "", "", false
	}
	u := w.core.Sessions.BySlot[slot].User()
	return u.Realm, u.AuthID, true
}

// Owner returns the realm and user that are charged for a connection's memory, or the zero value
// before WELCOME. The method changes no state, so it may be called while the effects of a step are
// carried out.
func (w *Worker) Owner(c session.Conn) reserve.Owner {
	if slot, ok := w.core.Sessions.ByConn.Get(uint64(c)); ok && w.core.Sessions.BySlot[slot].Role != nil {
		return w.core.Sessions.BySlot[slot].PoolOwner()
	}
	return reserve.Owner{}
}

// EncodeConnectionDetails returns the transport details that the session meta API shows, as a dict
// in MessagePack.
func EncodeConnectionDetails(c auth.Channel, s wamp.Serializer) []byte {
	c.Certificate = "" // only authenticators get the certificate
	details := codec.Dict{{Key: "transport", Value: connectionDetails(&c, s)}}
	_, p := codec.AppendPayload(nil, wamp.MsgPack, []any{details}, nil)
	return p.Raw[1:] // strip the enclosing list
}

// toMsgPack converts one value from serializer s to MessagePack.
func (w *Worker) toMsgPack(s wamp.Serializer, value []byte) ([]byte, error) {
	return transcodeValue(&w.core.Transcoding.Transcoder, s, wamp.MsgPack, codec.EncodedValue(value))
}

// encodeExtraForAuthenticator returns HELLO's complete authextra in MessagePack, or the reason to
// refuse the login.
func (w *Worker) encodeExtraForAuthenticator(s wamp.Serializer, dict []byte) (extra []byte, reason string) {
	if len(dict) == 0 {
		return nil, ""
	}

	extra, err := w.toMsgPack(s, dict)
	if err != nil {
		return nil, "authextra cannot be passed to the authenticator: " + err.Error()
	}
	if len(extra) > maxAuthenticatorExtraBytes {
		return nil, "authextra exceeds the 16 KiB limit for authenticators"
	}
	return extra, ""
}

// secretKeyPattern matches the keys under which clients send credentials or one-time values. Short
// words match only as whole words: "pin", but not "shipping".
var secretKeyPattern = regexp.MustCompile(
	`(?i)secret|passw|passphrase|token|ticket|signature|nonce|challenge|credential|cookie|private|bearer|authorization|` +
		`(api|access|signing)[^a-z0-9]?key|(^|[^a-z0-9])(pass|pin|otp|totp|code|jwt|proof|auth|key)($|[^a-z0-9])`,
)

// looksSecret reports whether a key, or anything in its list or dict value in MessagePack, looks
// like a credential.
func looksSecret(key string, value []byte) bool {
	const firstContainer, firstString = 0x80, 0xa0 // dicts and lists start with 0x80 to 0x9f, or 0xdc to 0xdf
	isContainer := len(value) > 0 &&
		((value[0] >= firstContainer && value[0] < firstString) || (value[0] >= 0xdc && value[0] <= 0xdf))
	return secretKeyPattern.MatchString(key) || (isContainer && secretKeyPattern.Match(value))
}

// encodeCrossbarDetails returns the additional session details for a realm that imitates Crossbar,
// as a dict in MessagePack.
func encodeCrossbarDetails(c *auth.Channel, s wamp.Serializer, public codec.EncodedValue) []byte {
	details := codec.Dict{
		{Key: "authextra", Value: public},
		{Key: "transport", Value: crossbarConnectionDetails(c, s, "")},
	}
	_, p := codec.AppendPayload(nil, wamp.MsgPack, []any{details}, nil)
	return p.Raw[1:] // strip the enclosing list
}

// encodePublicAuthExtra returns HELLO's authextra for the session details, as a dict in
// MessagePack. It omits secrets, and the entries that do not fit in maxPublicAuthExtraBytes.
func (w *Worker) encodePublicAuthExtra(s wamp.Serializer, dict []byte) codec.EncodedValue {
	var public codec.Dict
	remaining := maxPublicAuthExtraBytes
	codec.EachDictEntry(s, dict, func(key string, value []byte) {
		const headerBytes = 6 // the MessagePack headers of the key and the dict
		v, err := w.toMsgPack(s, value)
		if size := len(key) + len(v) + headerBytes; err == nil && size <= remaining && !looksSecret(key, v) {
			remaining -= size
			public = append(public, codec.DictEntry{Key: key, Value: codec.EncodedValue(v)})
		}
	})

	_, p := codec.AppendPayload(nil, wamp.MsgPack, []any{public}, nil)
	return codec.EncodedValue(p.Raw[1:]) // strip the enclosing list
}

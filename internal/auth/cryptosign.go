package auth

import (
	"crypto/ed25519"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"strings"
)

// PublicKey is an Ed25519 key (advanced/authentication_cryptosign).
type PublicKey [ed25519.PublicKeySize]byte

// ErrPublicKey says that text is no key.
var ErrPublicKey = errors.New("auth: a cryptosign key must be 32 bytes in hex")

// ParsePublicKey reads a key in hex.
func ParsePublicKey(s string) (k PublicKey, err error) {
	b, err := hex.DecodeString(strings.TrimPrefix(s, "0x"))
	if err != nil || len(b) != len(k) {
		return k, ErrPublicKey
	}
	return PublicKey(b), nil
}

// beginCryptosign challenges the holder of a key. A client without an authid gets that of the key (CSG-06).
// An unknown key is challenged as well, and then denied.
func (r *Realm) beginCryptosign(a *Attempt, random func() uint64) Outcome {
	key, err := ParsePublicKey(a.Extra.PubKey)
	if err != nil {
		return Outcome{Refusal: unreadable}
	}
	channels := [][]byte{nil}                       // bound to no connection
	if kind := a.Extra.ChannelBinding; kind != "" { // what is signed then holds for this connection alone (CSG-03)
		channels = nil
		if a.Binding != nil {
			channels = a.Binding(kind)
		}
		if len(channels) == 0 {
			return Outcome{Refusal: noBinding}
		}
	}
	mine, ok := r.proveRouter(a.Extra.Challenge, channels[0])
	if !ok {
		return Outcome{Refusal: unreadable}
	}
	u := r.userWithKey(key)
	if r.asks(MethodCryptosign) {
		return r.ask(MethodCryptosign, a, "", u, func(u *User, wrong *Refusal) Outcome { return r.challengeKey(key, u, a, channels, mine, wrong, random) })
	}
	return r.challengeKey(key, u, a, channels, mine, denied, random)
}

// proveRouter answers the client's challenge, if there is one (CSG-05): signed for this channel, like the
// client's own answer.
func (r *Realm) proveRouter(challenge string, channel []byte) (x Extra, ok bool) {
	if challenge == "" || r.routerKey == nil {
		return x, true
	}
	message, err := hex.DecodeString(challenge)
	if err != nil || len(message) != challengeBytes {
		return x, false
	}
	subtle.XORBytes(message, message, channel)
	return Extra{
		PubKey:    hex.EncodeToString(r.routerKey.Public().(ed25519.PublicKey)),
		Signature: hex.EncodeToString(append(ed25519.Sign(r.routerKey, message), message...)),
	}, true
}

// challengeBytes is the length of what cryptosign signs.
const challengeBytes = 32

// challengeKey challenges the holder of a key; u is nil if no user has it. The answer may be signed for any
// of the channels.
func (r *Realm) challengeKey(key PublicKey, u *User, a *Attempt, channels [][]byte, mine Extra, wrong *Refusal, random func() uint64) Outcome {
	if u == nil || a.AuthID != "" && a.AuthID != u.AuthID {
		u = &User{nobody: true}
	}
	x := &Exchange{Method: MethodCryptosign, realm: r, attempt: a, user: u, wrong: wrong}
	var challenge [challengeBytes]byte
	fill(challenge[:], random)
	x.Challenge = Extra{Challenge: hex.EncodeToString(challenge[:]), ChannelBinding: a.Extra.ChannelBinding, PubKey: mine.PubKey, Signature: mine.Signature}
	x.verify = func(signature string, _ *Extra) (Extra, bool) {
		signed, err := hex.DecodeString(signature)
		// the signature, and what was signed (CSG-02)
		if err != nil || len(signed) != ed25519.SignatureSize+challengeBytes {
			return Extra{}, false
		}
		message, right := signed[ed25519.SignatureSize:], false
		for _, channel := range channels {
			bound := challenge
			subtle.XORBytes(bound[:], bound[:], channel)
			right = right || subtle.ConstantTimeCompare(message, bound[:]) == 1
		}
		return Extra{}, ed25519.Verify(key[:], message, signed[:ed25519.SignatureSize]) && right
	}
	return Outcome{Exchange: x}
}

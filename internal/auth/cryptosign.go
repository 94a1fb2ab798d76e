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

// ErrInvalidPublicKey is returned for text that is not a valid public key.
var ErrInvalidPublicKey = errors.New("auth: a cryptosign key must be 32 bytes in hex")

// ParsePublicKey reads a key in hex.
func ParsePublicKey(s string) (k PublicKey, err error) {
	b, err := hex.DecodeString(strings.TrimPrefix(s, "0x"))
	if err != nil || len(b) != len(k) {
		return k, ErrInvalidPublicKey
	}
	return PublicKey(b), nil
}

// beginCryptosign starts a cryptosign login by challenging the client to prove that it holds the
// private key. A client that sent no authid gets the authid of the key's user (CSG-06). A client
// with an unknown key is challenged too, and then denied.
func (r *Realm) beginCryptosign(a *Attempt, random func() uint64) Outcome {
	key, err := ParsePublicKey(a.Extra.PubKey)
	if err != nil {
		return Outcome{Refusal: malformedExtra}
	}

	// A channel binding makes the signature valid only on this connection (CSG-03). A single nil
	// entry means that the signature is not bound to the connection.
	channelBindings := [][]byte{nil}
	if kind := a.Extra.ChannelBinding; kind != "" {
		channelBindings = nil
		if a.Binding != nil {
			channelBindings = a.Binding(kind)
		}
		if len(channelBindings) == 0 {
			return Outcome{Refusal: unsupportedBinding}
		}
	}

	routerProof, ok := r.signClientChallenge(a.Extra.Challenge, channelBindings[0])
	if !ok {
		return Outcome{Refusal: malformedExtra}
	}

	u := r.userWithKey(key)
	if r.hasAuthenticatorFor(MethodCryptosign) {
		return r.startCallout(MethodCryptosign, a, "", u, func(u *User, onFailure *Refusal) Outcome {
			return r.challengePublicKey(key, u, a, channelBindings, routerProof, onFailure, random)
		})
	}
	return r.challengePublicKey(key, u, a, channelBindings, routerProof, invalidCredentials, random)
}

// signClientChallenge authenticates the router by signing the client's challenge, if it sent one
// (CSG-05). Like the client's signature, the router's includes the channel binding. ok is false if
// the challenge is malformed.
func (r *Realm) signClientChallenge(challenge string, channel []byte) (x Extra, ok bool) {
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

// challengeBytes is the length of a cryptosign challenge.
const challengeBytes = 32

// challengePublicKey returns the cryptosign challenge for a client that presented the given public
// key. u is the key's user, or nil if there is none. The client's signature may use any of the
// given channel bindings.
func (r *Realm) challengePublicKey(
	key PublicKey,
	u *User,
	a *Attempt,
	channelBindings [][]byte,
	routerProof Extra,
	onFailure *Refusal,
	random func() uint64,
) Outcome {
	if u == nil || (a.AuthID != "" && a.AuthID != u.AuthID) {
		u = &User{isDecoy: true}
	}
	u = new(*u)
	u.origin = cryptosignOrigin(key)

	x := &Exchange{Method: MethodCryptosign, realm: r, attempt: a, user: u, refusalOnFailure: onFailure}
	var challenge [challengeBytes]byte
	fillRandom(challenge[:], random)
	x.Challenge = Extra{
		Challenge:      hex.EncodeToString(challenge[:]),
		ChannelBinding: a.Extra.ChannelBinding,
		PubKey:         routerProof.PubKey,
		Signature:      routerProof.Signature,
	}

	x.verifySignature = func(signature string, _ *Extra) (Extra, SecretID) {
		signedData, err := hex.DecodeString(signature)
		// The value is the signature followed by the signed message (CSG-02).
		if err != nil || len(signedData) != ed25519.SignatureSize+challengeBytes {
			return Extra{}, 0
		}

		message := signedData[ed25519.SignatureSize:]
		bindingMatches := false
		for _, channel := range channelBindings {
			boundChallenge := challenge
			subtle.XORBytes(boundChallenge[:], boundChallenge[:], channel)
			bindingMatches = bindingMatches || subtle.ConstantTimeCompare(message, boundChallenge[:]) == 1
		}

		if !ed25519.Verify(key[:], message, signedData[:ed25519.SignatureSize]) || !bindingMatches {
			return Extra{}, 0
		}
		return Extra{}, secretIDOf(key[:])
	}
	return Outcome{Exchange: x}
}

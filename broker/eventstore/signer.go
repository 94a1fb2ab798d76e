package eventstore

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"hash"

	"kleeblatt/internal/wamp"
)

// signaturePurpose identifies what a signature is for, so that a signature for one use is not valid
// for another.
type signaturePurpose byte

const (
	purposePositionToken signaturePurpose = iota + 1
	purposeReceiptToken
	purposeSequenceName
	purposeSessionsProof
	purposeReceiptProof
	purposePublicationID
	purposeSessionToken
)

const signatureBytes = 16

// signer authenticates the tokens that clients store and send back. The slices that it returns are
// valid until its next call.
type signer struct {
	hmac         hash.Hash
	digest, text []byte
}

func newSigner(key []byte) signer { return signer{hmac: hmac.New(sha256.New, key)} }

func (s *signer) sign(p signaturePurpose, scope string, body []byte) []byte {
	s.hmac.Reset()
	s.digest = binary.AppendUvarint(append(s.digest[:0], byte(p)), uint64(len(scope)))
	s.hmac.Write(s.digest)
	s.hmac.Write(wamp.UnsafeBytes(scope))
	s.hmac.Write(body)
	s.digest = s.hmac.Sum(s.digest[:0])
	return s.digest
}

// encodeToken returns body and its signature as text that is safe in every serializer. It may
// append to body.
func (s *signer) encodeToken(p signaturePurpose, scope string, body []byte) []byte {
	if cap(s.text) > maxPageBytes {
		s.text = nil
	}
	s.text = base64.RawURLEncoding.AppendEncode(s.text[:0], append(body, s.sign(p, scope, body)[:signatureBytes]...))
	return s.text
}

// decodeToken verifies a token that encodeToken has made for the same purpose and scope, and
// returns its body.
func (s *signer) decodeToken(p signaturePurpose, scope string, text []byte) (body []byte, ok bool) {
	b, err := base64.RawURLEncoding.Strict().AppendDecode(nil, text)
	if err != nil || len(b) <= signatureBytes {
		return nil, false
	}

	body = b[:len(b)-signatureBytes]
	return body, hmac.Equal(b[len(body):], s.sign(p, scope, body)[:signatureBytes])
}

// signAsNode signs body with the private secret of the given node. It returns nil if that node is
// unknown. In a cluster without an identity secret, the key that signer.encodeToken uses is public.
// The parts of a token that could harm other clients therefore carry this second signature.
func (s *Store) signAsNode(node uint64, p signaturePurpose, scope string, body []byte) []byte {
	o := s.nodesByID[node]
	if o == nil {
		return nil
	}

	if o.signer == nil {
		o.signer = new(newSigner([]byte(o.Secret)))
	}
	return o.signer.sign(p, scope, body)[:signatureBytes]
}

// verifyNodeSignature checks a signature that was made by Store.signAsNode. known is false if the
// signing node is unknown.
func (s *Store) verifyNodeSignature(
	node uint64,
	p signaturePurpose,
	scope string,
	body, proof []byte,
) (known, valid bool) {
	want := s.signAsNode(node, p, scope, body)
	return want != nil, want != nil && hmac.Equal(want, proof)
}

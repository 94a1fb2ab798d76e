//go:build !slim

package issuers

import (
	"testing"

	"kleeblatt/internal/auth"
)

func TestKeyMissingFromOnePollStaysTrusted(t *testing.T) {
	both := []auth.TokenKey{{Key: auth.Secret("first")}, {Key: auth.Secret("second")}}
	var s trustedSigningKeys
	s.update(both)
	s.update(both[:1])
	if !s.isTrusted(both[1].Digest()) {
		t.Error("one read of a partly written file withdrew a key")
	}
	s.update(both)
	if s.dropWithdrawnKeys() {
		t.Error("the complete file withdrew a key")
	}
}

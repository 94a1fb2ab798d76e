//go:build !slim

package issuers

import (
	"maps"
	"sync/atomic"

	"kleeblatt/internal/auth"
)

// trustedSigningKeys holds the signing keys that are still trusted for open sessions. A session is
// closed when the key that signed its token is withdrawn. A key that is missing from the key files
// is withdrawn only when a second poll confirms that, because the first one may have read a file
// that was still being written. isTrusted is safe for concurrent use; the other methods require the
// issuer's lock.
type trustedSigningKeys struct {
	trustedDigests atomic.Pointer[map[auth.KeyDigest]bool]
	latestDigests  map[auth.KeyDigest]bool // the digests of the keys in the last call of update; a subset of trusted
}

func (s *trustedSigningKeys) isTrusted(key auth.KeyDigest) bool {
	return (*s.trustedDigests.Load())[key]
}

// update trusts the keys that were just read, in addition to the earlier ones.
func (s *trustedSigningKeys) update(keys []auth.TokenKey) {
	s.latestDigests = map[auth.KeyDigest]bool{}
	for i := range keys {
		s.latestDigests[keys[i].Digest()] = true
	}

	all := maps.Clone(s.latestDigests)
	if before := s.trustedDigests.Load(); before != nil {
		maps.Copy(all, *before)
	}
	s.trustedDigests.Store(&all)
}

// dropWithdrawnKeys stops trusting the keys that the last update lacked, and reports whether there
// were any.
func (s *trustedSigningKeys) dropWithdrawnKeys() (withdrawn bool) {
	latest := s.latestDigests
	return len(*s.trustedDigests.Swap(&latest)) > len(latest)
}

//go:build !slim

package issuers

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"kleeblatt/internal/alarm"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/config"
)

// Options connect a Set to its node.
type Options struct {
	Log *slog.Logger
}

// Set is the issuers of one configuration. A nil Set has none. Poll and Confirm belong to one goroutine; the other
// methods are safe for concurrent use.
type Set struct {
	Options
	issuers []*issuer
	tokens  auth.Issuers // by the same index
}

type issuer struct {
	cfg     *config.JWT
	keys    atomic.Pointer[[]auth.TokenKey]
	files   *keyFiles
	signers signers
}

// Open reads the keys of all issuers.
func Open(all []config.JWT, o Options) (*Set, error) {
	s := &Set{Options: o}
	for n := range all {
		files, err := openKeyFiles(&all[n])
		if err != nil {
			return nil, err
		}
		i := &issuer{cfg: &all[n], files: files}
		i.publish()
		s.issuers = append(s.issuers, i)
		s.tokens = append(s.tokens, &auth.Tokens{
			Judge: auth.NewJudge(&i.cfg.Rules, func() []auth.TokenKey { return *i.keys.Load() }, time.Now),
			Rules: &i.cfg.Rules, Trusts: i.signers.trusts,
		})
	}
	return s, nil
}

// publish makes the issuer's latest keys available to logins.
func (i *issuer) publish() {
	keys := i.files.keys()
	i.signers.update(keys)
	i.keys.Store(&keys)
}

// OpenedFrom reports whether s was opened from this very slice. That is so when a reload renews only certificates.
func (s *Set) OpenedFrom(all []config.JWT) bool {
	return s != nil && len(all) > 0 && len(all) == len(s.issuers) && &all[0] == s.issuers[0].cfg
}

// For returns the issuers of a realm, see config.JWT.For.
func (s *Set) For(configured, name string) (out auth.Issuers) {
	if s == nil {
		return nil
	}
	for n, i := range s.issuers {
		if i.cfg.For(configured, name) {
			out = append(out, s.tokens[n])
		}
	}
	return out
}

// Signed reports whether one of the issuers has signed a token.
func (s *Set) Signed(token string) bool { return s != nil && s.tokens.Signed(token) }

// Poll reads the key files again, and reports whether any keys have changed.
func (s *Set) Poll() (changed bool) {
	for _, i := range s.issuers {
		if i.files.reread(s.Log) {
			i.publish()
			s.Log.Info("loaded new JSON Web Token keys", "issuer", i.cfg.Rules.Issuer, "keys", len(*i.keys.Load()))
			changed = true
		}
	}
	return changed
}

// Confirm stops trusting the keys that were already missing before the last Poll. It reports whether there were any, in
// which case the caller has to end the sessions whose tokens they signed.
func (s *Set) Confirm() (withdrawn bool) {
	for _, i := range s.issuers {
		withdrawn = i.signers.confirm() || withdrawn
	}
	return withdrawn
}

// BadFiles returns the key files that could not be used when they were last read.
func (s *Set) BadFiles() (bad []alarm.BadFile) {
	if s == nil {
		return nil
	}
	for _, i := range s.issuers {
		for _, f := range i.files.bad() {
			if !slices.Contains(bad, f) {
				bad = append(bad, f)
			}
		}
	}
	return bad
}

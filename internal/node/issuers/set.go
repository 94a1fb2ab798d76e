//go:build !slim

package issuers

import (
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/node/issuers/jwks"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/store/datadir"
)

// Options connect a Set to its node.
type Options struct {
	Log     *slog.Logger
	DataDir *datadir.Dir // the data directory in which fetched keys are saved; nil disables saving
}

// Set holds the token issuers of one configuration. A nil Set has none. Only one goroutine may call
// PollKeyChanges; the other methods are safe for concurrent use.
type Set struct {
	Options
	issuers    []*issuer
	verifiers  auth.Issuers // verifiers[n] verifies the tokens of issuers[n]
	keySources []*jwks.Source
	// reloadFailures holds a message for each key URL that could not be fetched when a
	// configuration reload created this Set.
	reloadFailures []string
}

type issuer struct {
	cfg        *config.JWT
	keys       atomic.Pointer[[]auth.TokenKey]
	keyFiles   *keyFiles // the issuer's secrets and key files, which only PollKeyChanges rereads
	keySources []*jwks.Source

	// guards the fields below, because each jwks.Source calls publishKeys from its own goroutine
	mu                   sync.Mutex
	fileKeys             []auth.TokenKey // the latest keys from the issuer's secrets and key files
	trustedKeys          trustedSigningKeys
	keysChangedSincePoll bool // true if the keys have changed since the last PollKeyChanges
}

func openSet(issuerConfigs []config.JWT, o Options, previous *Set) (*Set, error) {
	if o.DataDir == nil {
		o.DataDir = new(datadir.Dir)
	}

	s := &Set{Options: o}
	for n := range issuerConfigs {
		files, err := openKeyFiles(&issuerConfigs[n])
		if err != nil {
			return nil, err
		}
		i := &issuer{cfg: &issuerConfigs[n], keyFiles: files, fileKeys: files.keys()}

		for _, url := range i.cfg.URLs.Keys {
			s.addSource(i, url, false, previous)
		}
		if url := i.cfg.URLs.Discovery; url != "" {
			s.addSource(i, url, true, previous)
		}

		i.publishKeys()
		i.keysChangedSincePoll = false

		t := &auth.Verifier{
			Verify: auth.NewVerifyFunc(&i.cfg.Rules, func() []auth.TokenKey {
				return *i.keys.Load()
			}, time.Now),
			Rules:            &i.cfg.Rules,
			TrustsSigningKey: i.trustedKeys.isTrusted,
		}
		if i.keySources != nil {
			t.RefreshKeys = i.requestKeyRefresh
		}

		s.issuers = append(s.issuers, i)
		s.verifiers = append(s.verifiers, t)
	}
	return s, nil
}

// publishKeys makes the issuer's latest keys available to logins.
func (i *issuer) publishKeys() {
	i.mu.Lock()
	defer i.mu.Unlock()

	keys := slices.Clone(i.fileKeys)
	for _, source := range i.keySources {
		keys = append(keys, source.Keys()...)
	}

	i.trustedKeys.update(keys)
	i.keys.Store(&keys)
	i.keysChangedSincePoll = true
}

// wasOpenedFrom reports whether s was opened from the same slice of issuers, and not merely an
// equal one. That is the case when a reload only renews TLS certificates.
func (s *Set) wasOpenedFrom(issuerConfigs []config.JWT) bool {
	return s != nil && len(issuerConfigs) > 0 && len(issuerConfigs) == len(s.issuers) &&
		&issuerConfigs[0] == s.issuers[0].cfg
}

// IsEmpty reports whether there are no issuers.
func (s *Set) IsEmpty() bool { return s == nil || len(s.issuers) == 0 }

// VerifiersFor returns the verifiers of the issuers whose tokens the realm called name accepts.
// configured is the name of the realm's entry in the configuration, as in config.JWT.For.
func (s *Set) VerifiersFor(configured, name string) (out auth.Issuers) {
	if s == nil {
		return nil
	}
	for n, i := range s.issuers {
		if i.cfg.For(configured, name) {
			out = append(out, s.verifiers[n])
		}
	}
	return out
}

// HasSignedToken reports whether one of the issuers has signed a token.
func (s *Set) HasSignedToken(token string) bool {
	return s != nil && s.verifiers.HaveSignedToken(token)
}

// PollKeyChanges reads the key files again. changed is true if an issuer's keys have changed since
// the previous call. withdrawn is true if a key that had disappeared at the previous call is still
// missing. The caller must then end the sessions whose tokens were signed with that key.
func (s *Set) PollKeyChanges() (changed, withdrawn bool) {
	for _, i := range s.issuers {
		if i.keyFiles.reloadFiles(s.Log) {
			i.mu.Lock()
			i.fileKeys = i.keyFiles.keys()
			i.mu.Unlock()
			i.publishKeys()
			s.Log.Info("loaded new JSON Web Token keys", "issuer", i.cfg.Rules.Issuer, "keys", len(*i.keys.Load()))
		}

		i.mu.Lock()
		if i.keysChangedSincePoll {
			changed = true
			i.keysChangedSincePoll = false
		} else if i.trustedKeys.dropWithdrawnKeys() {
			withdrawn = true
		}
		i.mu.Unlock()
	}
	return changed, withdrawn
}

// BadFiles returns the key files that could not be used when they were last read.
func (s *Set) BadFiles() (bad []alarm.UnusableFile) {
	if s == nil {
		return nil
	}
	for _, i := range s.issuers {
		for _, f := range i.keyFiles.badFiles() {
			if !slices.Contains(bad, f) {
				bad = append(bad, f)
			}
		}
	}
	return bad
}

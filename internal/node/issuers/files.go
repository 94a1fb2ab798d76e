//go:build !slim

package issuers

import (
	"log/slog"
	"reflect"
	"slices"
	"sync/atomic"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/ops/alarm"
)

// keyFiles holds an issuer's secrets and the last usable contents of each of its key files. Any
// goroutine may call badFiles; the other methods belong to one goroutine at a time.
type keyFiles struct {
	secrets       []auth.TokenKey
	files         []keyFile
	unusableFiles atomic.Pointer[[]alarm.UnusableFile]
}

type keyFile struct {
	path           string
	keys           []auth.TokenKey
	loggedWarnings []string // the warnings about this file that have already been logged
}

// openKeyFiles reads all files. It does not log skipped keys, because they are among the
// configuration's warnings.
func openKeyFiles(cfg *config.JWT) (*keyFiles, error) {
	k := &keyFiles{}
	for _, secret := range cfg.Secrets {
		key, err := auth.SecretTokenKey(secret)
		if err != nil {
			return nil, err
		}
		k.secrets = append(k.secrets, key)
	}

	for _, path := range cfg.Keys {
		keys, warnings, err := config.ReadTokenKeys(path)
		if err != nil {
			return nil, err
		}
		k.files = append(k.files, keyFile{path, keys, warnings})
	}
	return k, nil
}

// reloadFiles reads the key files again, and reports whether any keys have changed. A file that
// cannot be used keeps its old keys, because it may be half written or hold an issuer's error page.
// Changes to the other files still take effect.
func (k *keyFiles) reloadFiles(log *slog.Logger) (changed bool) {
	var failed []alarm.UnusableFile
	for i := range k.files {
		f := &k.files[i]
		keys, warnings, err := config.ReadTokenKeys(f.path)
		if err != nil {
			failed = append(failed, alarm.UnusableFile{Path: f.path, Reason: err.Error()})
			continue
		}

		for _, w := range warnings {
			if !slices.Contains(f.loggedWarnings, w) {
				log.Warn("ignoring an unusable JSON Web Token key", "file", f.path, "why", w)
			}
		}

		changed = changed || !reflect.DeepEqual(keys, f.keys)
		f.keys = keys
		f.loggedWarnings = warnings
	}

	k.unusableFiles.Store(&failed)
	return changed
}

// keys returns all current keys in a new slice.
func (k *keyFiles) keys() []auth.TokenKey {
	all := slices.Clone(k.secrets)
	for _, f := range k.files {
		all = append(all, f.keys...)
	}
	return all
}

// badFiles returns the files that reloadFiles could not use.
func (k *keyFiles) badFiles() []alarm.UnusableFile {
	if failed := k.unusableFiles.Load(); failed != nil {
		return *failed
	}
	return nil
}

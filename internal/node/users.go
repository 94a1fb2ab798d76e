package node

import (
	"cmp"
	"fmt"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/node/config"
)

// usersOf returns the configured users, with keys derived from their passwords.
func usersOf(cfg *config.Config, key []byte) (out []auth.User, err error) {
	for i := range cfg.Users {
		c := &cfg.Users[i]
		u := auth.User{
			AuthID:       c.AuthID,
			Role:         c.Role,
			Realms:       c.Realms,
			Listeners:    c.Listeners,
			Ticket:       c.Ticket,
			OldTicket:    c.OldTicket,
			Keys:         c.Cryptosign,
			Certificates: c.Certificates,
		}

		var errs [4]error
		u.CRA, errs[0] = craKey(c.CRA)
		u.OldCRA, errs[1] = craKey(c.OldCRA)
		u.Scram, errs[2] = scramKey(key, c.AuthID, c.Scram)
		u.OldScram, errs[3] = scramKey(key, c.AuthID, c.OldScram)
		if err := cmp.Or(errs[:]...); err != nil {
			return nil, fmt.Errorf("user %s: %w", c.AuthID, err)
		}

		out = append(out, u)
	}
	return out, nil
}

// craKey returns nil if k is nil.
func craKey(k *config.CRA) (*auth.CRAKey, error) {
	switch {
	case k == nil:
		return nil, nil
	case k.Key != "":
		return &auth.CRAKey{Key: []byte(k.Key), Salt: k.Salt, Iterations: k.Iterations, KeyLen: k.KeyLen}, nil
	}
	return auth.NewCRAKey(k.Secret, k.Salt, k.Iterations, k.KeyLen)
}

// scramKey returns nil if k is nil.
func scramKey(key []byte, authID string, k *config.Scram) (*auth.ScramKey, error) {
	if k == nil {
		return nil, nil
	}
	if k.StoredKey != nil {
		kdf := k.KDF
		if kdf == "" {
			kdf = auth.KDFPBKDF2
		}
		return &auth.ScramKey{
			KDF:        kdf,
			Salt:       k.Salt,
			Iterations: k.Iterations,
			Memory:     k.Memory,
			StoredKey:  k.StoredKey,
			ServerKey:  k.ServerKey,
		}, nil
	}

	salt := k.Salt
	if salt == nil {
		salt = auth.SaltFor(key, authID)
	}
	return auth.NewScramKey(k.KDF, k.Password, salt, k.Iterations, k.Memory)
}

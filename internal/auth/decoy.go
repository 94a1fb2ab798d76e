package auth

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
)

// A client that sends an unknown name is challenged as a made-up user, called a decoy. Decoys have
// the same kinds of credentials as real users, so that challenges do not reveal which names exist,
// even to an attacker who observes them over time.
//
// The kind of a name's decoy must therefore change only when the configuration gains or loses a
// kind of user, and then for as few names as possible. To achieve that, each kind of user has one
// decoyModel, however many users are of that kind, and rendezvous hashing assigns each name to one
// of the templates.

// namelessDecoy is challenged for a ticket without an authid, which is usually a token.
var namelessDecoy = &User{isDecoy: true}

// decoyModel is a real user whose challenge parameters are copied by the made-up (decoy) users for
// unknown names. There is one for each kind of user, that is, for each value of
// User.challengeParamsKey.
type decoyModel struct {
	user                *User // one user of this kind
	challengeParamsHash uint64
}

// challengeParamsKey returns a string that is equal for users whose challenges for the method look
// alike. It encodes the parameters that such a challenge reveals, except for the user's individual
// name, salt and keys.
func (u *User) challengeParamsKey(method string) string {
	switch method {
	case MethodCRA:
		k := u.CRA
		return fmt.Sprintf("%q %q %d %d",
			u.Role, saltWithSameShape(k.Salt, make([]byte, len(k.Salt))), k.Iterations, k.KeyLen)
	case MethodScram:
		k := u.Scram
		return fmt.Sprintf("%s %d %d %d %t", k.KDF, len(k.Salt), k.Iterations, k.Memory, k.argon2TextKey != nil)
	}
	return ""
}

func (r *Realm) newDecoyModel(kind string, u *User) decoyModel {
	return decoyModel{u, binary.BigEndian.Uint64(r.deriveDecoyBytes("kind", kind, 8))}
}

// distinctDecoyModels keeps one template for each kind of user, and sorts the templates in an order
// that does not depend on the individual users.
func distinctDecoyModels(models []decoyModel) []decoyModel {
	slices.SortFunc(models, func(a, b decoyModel) int {
		return cmp.Compare(a.challengeParamsHash, b.challengeParamsHash)
	})
	return slices.CompactFunc(models, func(a, b decoyModel) bool {
		return a.challengeParamsHash == b.challengeParamsHash
	})
}

// chooseDecoyModel returns the real user that the made-up (decoy) user for an unknown authid
// imitates. authIDHash is the hash of that authid.
func chooseDecoyModel(models []decoyModel, authIDHash uint64) *User {
	var best decoyModel
	var bestScore uint64
	for _, m := range models {
		h := authIDHash ^ m.challengeParamsHash // the following steps are the finalizer of splitmix64
		h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
		h = (h ^ h>>27) * 0x94d049bb133111eb
		h ^= h >> 31
		if best.user == nil || h > bestScore {
			best = m
			bestScore = h
		}
	}
	return best.user
}

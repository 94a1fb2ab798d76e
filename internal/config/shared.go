package config

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"reflect"
)

// shared are the options that should be equal on all nodes of a cluster: with different ones, what a client may
// do depends on the node that it has come to.
var shared = []string{"Realms", "Histories", "Users", "Authenticators", "JWT", "Roles", "UnlistedRoles", "Anonymous", "Plugins", "SlowConsumer", "Cluster"}

// Shared is a sum of each option that should be equal on all nodes, by its key in the file. The sums tell
// nothing to those who do not have the secret. Without one they leave credentials out, so that nobody can find
// out a password by trying.
func (c *Config) Shared(secret []byte) map[string]uint64 {
	sums := map[string]uint64{}
	v := reflect.ValueOf(*c)
	for _, name := range shared {
		field := v.FieldByName(name).Interface()
		switch f := field.(type) {
		case []User:
			if len(secret) == 0 {
				field = withoutCredentials(f)
			}
		case []Plugin:
			field = withoutPlaces(f)
		case []JWT:
			field = sharedIssuers(f, len(secret) > 0)
		}
		sum := func(v reflect.Value) uint64 {
			h := hmac.New(sha256.New, secret)
			sumValue(h, v)
			return binary.BigEndian.Uint64(h.Sum(nil))
		}
		value := reflect.ValueOf(field)
		if value.Kind() != reflect.Slice {
			sums[snake(name)] = sum(value)
			continue
		}
		all := uint64(0)
		for i := range value.Len() { // in whatever order they are written
			all += sum(value.Index(i))
		}
		sums[snake(name)] = all
	}
	return sums
}

func withoutCredentials(users []User) (out []User) {
	for _, u := range users {
		out = append(out, User{AuthID: u.AuthID, Role: u.Role, Realms: u.Realms})
	}
	return out
}

// sumValue adds a value with all that it holds. Different values write different bytes.
//
// Nodes of different versions compare these sums. A field that is added to a released struct therefore needs the tag
// shared:"omitzero" and a zero default, so that it changes the sum only when it is set.
func sumValue(h hash.Hash, v reflect.Value) {
	number := func(n uint64) { h.Write(binary.BigEndian.AppendUint64(nil, n)) }
	switch v.Kind() {
	case reflect.String:
		number(uint64(v.Len()))
		h.Write([]byte(v.String()))
	case reflect.Bool:
		if v.Bool() {
			number(1)
		} else {
			number(0)
		}
	case reflect.Slice, reflect.Array:
		if v.Kind() == reflect.Slice && v.IsNil() { // a role without rules may do everything, one with none nothing
			number(1<<64 - 1)
			return
		}
		number(uint64(v.Len()))
		for i := range v.Len() {
			sumValue(h, v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.Tag.Get("shared") == "omitzero" {
				if v.Field(i).IsZero() {
					continue
				}
				h.Write([]byte(f.Name))
			}
			sumValue(h, v.Field(i))
		}
	case reflect.Pointer:
		if v.IsNil() {
			number(0)
			return
		}
		number(1)
		sumValue(h, v.Elem())
	default:
		if v.CanInt() {
			number(uint64(v.Int()))
			return
		}
		number(v.Uint()) // it panics for a kind that no option has
	}
}

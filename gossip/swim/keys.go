package swim

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/memberlist"
)

// SetKeys replaces the keys of a node that was started with a key. The node encrypts with key, and
// accepts only key and those in accepted.
//
// To rotate the key without downtime, complete each of these steps on all nodes before starting the
// next: accept the new key; encrypt with the new key and accept the old one; drop the old key.
//
// SetKeys may be called from any goroutine, but not concurrently with itself.
func (s *Swim) SetKeys(key []byte, accepted [][]byte) error {
	if s.keyring == nil {
		return errors.New("swim: gossip was started without a key: restart the node to add one")
	}
	if err := checkKeys(key, accepted); err != nil {
		return fmt.Errorf("swim: %w", err)
	}
	keys := append([][]byte{key}, accepted...)
	for _, k := range keys {
		if err := s.keyring.AddKey(k); err != nil {
			return fmt.Errorf("swim: %w", err)
		}
	}
	if err := s.keyring.UseKey(key); err != nil {
		return fmt.Errorf("swim: %w", err)
	}
	// memberlist removes a key by shifting its key list in place, while other goroutines read that list to decrypt
	// packets. The rotation described above drops the last key of the list, which moves no other key. If a different
	// key is dropped, a concurrent reader may skip a key, which costs one packet.
	for _, k := range slices.Backward(slices.Clone(s.keyring.GetKeys())) {
		if !slices.ContainsFunc(keys, func(ours []byte) bool { return string(ours) == string(k) }) {
			if err := s.keyring.RemoveKey(k); err != nil {
				return fmt.Errorf("swim: %w", err)
			}
		}
	}
	return nil
}

func checkKeys(key []byte, accepted [][]byte) error {
	for _, k := range append([][]byte{key}, accepted...) {
		if err := memberlist.ValidateKey(k); err != nil {
			return fmt.Errorf("the key has %d bytes, but must have 16, 24 or 32", len(k))
		}
	}
	return nil
}

package transport

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/gobwas/ws"
)

// Each length is unmasked as ws.Cipher does it, and the bytes around the payload stay unchanged.
func TestUnmaskMatchesCipher(t *testing.T) {
	const margin = 64
	random := rand.NewChaCha8([32]byte{})
	for name, unmaskFunc := range map[string]func([]byte, uint32){"unmask": unmask, "unmaskWords": unmaskWords} {
		for n := range 2 * maxScalarUnmaskBytes {
			var key [4]byte
			random.Read(key[:])
			got := make([]byte, margin+n+margin)
			random.Read(got)

			want := bytes.Clone(got)
			start := margin - n%7
			ws.Cipher(want[start:start+n], key, 0)

			unmaskFunc(got[start:start+n], binary.LittleEndian.Uint32(key[:]))
			if !bytes.Equal(got, want) {
				t.Fatalf("%s of %d bytes: got %x, want %x", name, n, got, want)
			}
		}
	}
}

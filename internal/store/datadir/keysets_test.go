package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

var loginKeys = KeySetID{Issuer: "https://login.example", URL: "https://login.example/keys"}

// savedKeySet is a file of format 1, which later versions must read.
const savedKeySet = `kleeblatt jwks 1
issuer "https://login.example"
url "https://login.example/keys"
sha256 52ef52b7ebebd69560cb4bee240981157348b127ef3df728b49a75fc356b5f63
{"keys":
[]}`

func TestKeySetFile(t *testing.T) {
	const document = "{\"keys\":\n[]}"
	dir := t.TempDir()
	path := filepath.Join(dir, "jwks-4bb8944cc012448d")
	for _, name := range []string{path + ".123", filepath.Join(dir, "jwks-notes")} {
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	d, err := Open(dir, "n")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if err := d.SaveKeySet(loginKeys, []byte(document)); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(path); string(got) != savedKeySet {
		t.Fatalf("%v, the file has:\n%s", err, got)
	}
	d.RemoveKeySetsExcept([]KeySetID{loginKeys})
	if got, err := d.KeySet(loginKeys); string(got) != document {
		t.Errorf("read %q, %v", got, err)
	}
	for _, other := range []KeySetID{{"other", loginKeys.URL}, {loginKeys.Issuer, "other"}} {
		if got, err := d.KeySet(other); got != nil || err != nil {
			t.Errorf("reading the unsaved key set %v gave %q (error %v), want nothing", other, got, err)
		}
		testutil.WriteFile(t, filepath.Join(dir, other.fileName()), savedKeySet)
		if got, err := d.KeySet(other); got != nil || err == nil {
			t.Errorf("a copy of the file under the name of %v: %q, %v", other, got, err)
		}
	}
	d.RemoveKeySetsExcept(nil)
	left, _ := filepath.Glob(filepath.Join(dir, "jwks-*"))
	if d.lockFile != nil && (len(left) != 1 || filepath.Base(left[0]) != "jwks-notes") {
		t.Errorf("files left: %q", left)
	}
}

func TestDamagedKeySet(t *testing.T) {
	for i := range len(savedKeySet) {
		flipped := []byte(savedKeySet)
		flipped[i] ^= 1
		for _, file := range [][]byte{flipped, []byte(savedKeySet[:i])} {
			if _, err := loginKeys.decode(file); err == nil {
				t.Errorf("accepted %q", file)
			}
		}
	}
}

func FuzzKeySet(f *testing.F) {
	f.Add("i\n", "u", []byte(savedKeySet))
	f.Fuzz(func(t *testing.T, issuer, url string, document []byte) {
		loginKeys.decode(document)
		id := KeySetID{issuer, url}
		if got, err := id.decode([]byte(id.encode(document))); err != nil || string(got) != string(document) {
			t.Errorf("read %q, %v", got, err)
		}
	})
}

package outbox

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	sender "kleeblatt/internal/client/outbox"
)

func TestDeliveredBacklogShrinksTheFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "outbox.db")
	owner := fileOwner{Realm: "realm1", Procedure: procedure}
	s := must(openStore(path, owner))
	key := strings.Repeat("ab", 16)
	put := func(seq uint64, size int) error {
		return s.Put(sender.Record{Seq: seq, Key: key, Value: bytes.Repeat([]byte("1"), size)})
	}
	failure := sender.Failure{URI: "app.error", Message: "later"}

	err := errors.Join(put(1, 1), s.PutFailure(1, key, failure), put(2, 9<<20), s.Delete([]uint64{2}), put(3, 1),
		s.Close())
	if err != nil {
		t.Fatal(err)
	}

	if size := must(os.Stat(path)).Size(); size > 2<<20 {
		t.Errorf("the file has %d bytes after the delivery, want at most 2 MiB", size)
	}
	s = must(openStore(path, owner))
	defer s.Close()
	for from, want := range map[uint64]uint64{0: 1, 2: 3} {
		if r, _, err := s.FirstAtOrAfter(from); r.Seq != want {
			t.Errorf("the first record from %d is %d (error %v), want %d", from, r.Seq, err, want)
		}
	}
	if got := must(s.Failures())[key]; got != failure {
		t.Errorf("the record's failure is %+v, want %+v", got, failure)
	}
}

package sse

import (
	"bytes"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"
)

// The output does not depend on where the chunks end.
func FuzzEscaper(f *testing.F) {
	for size := range uint8(8) {
		f.Add("a\u2028\u2029\u0085…°\u2027\u202a\xe2\xe2\x80\xe2\x80\xa8\xc2\xc2\x85😀\u2028", size)
	}
	replacer := strings.NewReplacer("\u0085", `\u0085`, "\u2028", `\u2028`, "\u2029", `\u2029`)

	f.Fuzz(func(t *testing.T, text string, size uint8) {
		text += "\n"
		var e Escaper
		var got bytes.Buffer
		for chunk := range slices.Chunk([]byte(text), int(size)+1) {
			e.Write(&got, chunk)
		}

		if want := replacer.Replace(text); got.String() != want {
			t.Errorf("got %q, want %q", &got, want)
		}
	})
}

func TestFirstEventRepeatsTheID(t *testing.T) {
	longest := strings.Repeat("a", MaxIDBytes)
	for _, c := range []struct{ header, query, want string }{
		{"", "", ""},
		{"1.new", "", "id: 1.new\n"},
		{"", "1%2Eold", "id: 1.old\n"},
		{"1.new", "1.old", "id: 1.new\n"},
		{"", "a%0Aevent:%20gap", "id: 0\n"},
		{"a\u2028b", "", "id: 0\n"},
		{"", "a%00", "id: 0\n"},
		{longest, "", "id: " + longest + "\n"},
		{longest + "a", "", "id: 0\n"},
	} {
		r := httptest.NewRequest("GET", "/subscribe?lastEventId="+c.query, nil)
		r.Header.Set("Last-Event-ID", c.header)

		got := string(FirstEvent("end", []byte("\"\u0085\""), time.Second, LastEventID(r)))
		if want := "retry: 1000\nevent: end\n" + `data: "\u0085"` + "\n" + c.want + "\n"; got != want {
			t.Errorf("header %.20q, query %q: got %.100q", c.header, c.query, got)
		}
	}
}

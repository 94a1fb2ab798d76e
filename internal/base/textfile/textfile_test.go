package textfile

import (
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"
)

func utf16As(order binary.AppendByteOrder, s string) string {
	var b []byte
	for _, u := range utf16.Encode([]rune(s)) {
		b = order.AppendUint16(b, u)
	}
	return string(b)
}

func utf32As(order binary.AppendByteOrder, s string) string {
	var b []byte
	for _, r := range s {
		b = order.AppendUint32(b, uint32(r))
	}
	return string(b)
}

// TestDecode checks that a text is the same in all the encodings in which editors save it.
func TestDecode(t *testing.T) {
	const want = "name: n1\n# für 🍀\n"
	windows := strings.ReplaceAll(want, "\n", "\r\n")
	for form, saved := range map[string]string{
		"plain":        want,
		"mark":         "\ufeff" + want,
		"two marks":    "\ufeff\ufeff" + want,
		"Windows":      "\ufeff" + windows,
		"old Mac":      strings.ReplaceAll(want, "\n", "\r"),
		"DOS":          windows + "\x1a",
		"put together": "\ufeffname: n1\n\ufeff# für 🍀\n",
		"UTF-16 LE":    utf16As(binary.LittleEndian, "\ufeff"+windows),
		"UTF-16 BE":    utf16As(binary.BigEndian, "\ufeff"+want),
	} {
		if got, err := Decode([]byte(saved)); err != nil || string(got) != want {
			t.Errorf("%s: decoding gave %q (error %v), want %q", form, got, err, want)
		}
		if got, err := DecodeSecret([]byte(saved)); string(got) != want {
			t.Errorf("%s: the secret is %q (error %v), want %q", form, got, err, want)
		}
	}
}

// TestDecodeRefuses checks that a file that a crash has truncated is not accepted as complete.
func TestDecodeRefuses(t *testing.T) {
	for saved, want := range map[string]string{
		"name: n1\nusers:\n\x00\x00\x00\x00": "zero bytes starting on line 3",
		"\x00\x00\x00\x00\x00\x00":           "zero bytes starting on line 1",
		utf16As(binary.LittleEndian, "\ufeffname: n1\n") +
			"\x00\x00": "zero bytes starting on line 2",
		utf16As(binary.LittleEndian,
			"\ufeffname: n1")[:11]: "UTF-16 and ends in the middle of a character",
		"users:\n" + strings.Repeat("  - {authid: joe}\n", 9) +
			strings.Repeat("\x00", 999): "zero bytes starting on line 11",
	} {
		if got, err := Decode([]byte(saved)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("decoding %q gave %q and error %v, want an error with %q", saved, got, err, want)
		}
	}
}

// A secret in an unsupported encoding must not pass for a binary one, because its text was the
// secret in earlier releases.
func TestUnsupportedEncodingsNameTheConversion(t *testing.T) {
	const text = "schlüssel-ключ-0123456789\r\n"
	for saved, name := range map[string]string{
		utf16As(binary.LittleEndian, text):          "UTF-16LE",
		utf16As(binary.BigEndian, text):             "UTF-16BE",
		utf32As(binary.LittleEndian, "\ufeff"+text): "UTF-32",
		utf32As(binary.BigEndian, "\ufeff🍀🍀🍀🍀"):     "UTF-32",
	} {
		want := "iconv -f " + name + " -t UTF-8"
		for _, decode := range []func([]byte) ([]byte, error){ToUTF8, Decode, DecodeSecret} {
			if got, err := decode([]byte(saved)); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("decoding %q gave %q and error %v, want an error with %q", saved, got, err, want)
			}
		}
	}
}

// A secret that is not text is used unchanged, because random bytes are a valid secret.
func TestSecretOfAnyBytes(t *testing.T) {
	const random = "\x9c\x01\r\n\xd8\xd8\x7f\xe2\x1a\xb0\x55\xc3\x03\x00\xfa\x1a"
	for _, s := range []string{
		"\x00\x01\x02", "\xff\xfe\x03\x00", "a\x00b", "\xe9t\xe9\r\n", "\x1b\r\n", strings.Repeat("\x00", 32),
		random, "\xff\xfe" + random, "\xfe\xff" + random, "\ufeff" + random, "\xff\xfe\x00\x00" + random,
		"\xff\xfeabc", "\x00" + random[1:],
	} {
		if got, err := DecodeSecret([]byte(s)); string(got) != s {
			t.Errorf("the binary secret %q was decoded as %q (error %v), want it unchanged", s, got, err)
		}
	}
}

func TestToUTF8KeepsTheText(t *testing.T) {
	const want = "a\r\n\ufeffb\x00\ufffd\x1a"
	for _, saved := range []string{want, "\ufeff" + want, utf16As(binary.LittleEndian, "\ufeff"+want)} {
		if got, err := ToUTF8([]byte(saved)); string(got) != want {
			t.Errorf("converting %q gave %q (error %v), want %q", saved, got, err, want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte("\xff\xfea\x00"))
	f.Add([]byte("\xef\ufeff\xbb\xbf"))
	f.Add([]byte("\xef\xbb\xbfa\r\n\x1a"))
	f.Add([]byte("\x00\x00\xfe\xff\x00\x00\x00a"))
	f.Fuzz(func(t *testing.T, b []byte) {
		text, err := Decode(b)
		if err != nil {
			return
		}
		if strings.ContainsAny(string(text), "\r\x00") {
			t.Errorf("decoding %q gave %q, want no carriage returns or zero bytes", b, text)
		}
		if again, err := Decode(text); utf8.Valid(text) && !strings.Contains(string(text), dosEOFMarker) &&
			(err != nil || string(again) != string(text)) {
			t.Errorf("%q is %q, and that is %q, %v", b, text, again, err)
		}
	})
}

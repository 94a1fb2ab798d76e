package codec

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kleeblatt/internal/wamp"
)

// tableRows returns arguments as applications send them: n rows of about 210 bytes with short
// strings.
func tableRows(n int, name string) []byte {
	rows := make([]string, n)
	for i := range rows {
		rows[i] = fmt.Sprintf(
			`{"id":"%08x-0a1b-4c2d-9e3f-0a1b2c3d4e5f","status":"shipped","customer":{"name":"%s","city":"Graz"},`+
				`"total":%d.25,"currency":"EUR","items":3,"express":%t,"updatedAt":"2026-09-21T14:13:20.123Z"}`,
			uint32(i)*2654435761, name, 100+i, i%2 == 0)
	}
	return []byte(`[{"type":"orders","seq":7,"rows":[` + strings.Join(rows, ",") + `]}]`)
}

// TestJSONStringBytes puts every byte at every position of a key and a value, because strings are
// scanned eight bytes at a time. Validation must agree with encoding/json and report the offset of
// a control character.
func TestJSONStringBytes(t *testing.T) {
	for _, form := range []string{`"%s"`, `{"%s":1}`, `["%s","and more text"]`, `["ü\n%s","and more text"]`} {
		for n := 1; n <= 18; n++ {
			for at := range n {
				for c := range 256 {
					text := bytes.Repeat([]byte("n"), n)
					text[at] = byte(c)
					b := fmt.Appendf(nil, form, text)
					end, reason := validateJSONValue(b, 0, 0)
					if got := reason == "" && end == len(b); got != wellFormed(wamp.JSON, b) {
						t.Fatalf("%q: valid is %v (%s)", b, got, reason)
					}
					if c < 0x20 && (reason != reasonControlCharacter || end != strings.Index(form, "%")+at) {
						t.Fatalf("%q: %q at %d", b, reason, end)
					}
				}
			}
		}
	}
}

// checkPlainJSON verifies that the fast path gives the output, the state and the error of the
// general path.
func checkPlainJSON(t *testing.T, b []byte, room int) {
	t.Helper()
	for _, to := range []wamp.Serializer{wamp.MsgPack, wamp.CBOR} {
		for _, policy := range []LossPolicy{LossUseNearest, LossUseNearestOrNull, LossForbidden} {
			var results [2]string
			for i, value := range []func(*Transcoder, []byte) []byte{
				(*Transcoder).transcodeNextValue, (*Transcoder).transcodeOnGeneralPath,
			} {
				var tr Transcoder
				tr.startTranscoding(wamp.JSON, to, b)
				tr.policy = policy
				dst := append(make([]byte, 0, room), "kept"...)
				out, err := tr.outputOrError(dst, value(&tr, dst))
				results[i] = fmt.Sprintf("%q, error %v, lost %d, halves %d, twice %v",
					out, err, tr.numInexactValues, tr.reader.numUnpairedSurrogates, tr.sawDuplicateKey)
			}
			if results[0] != results[1] {
				t.Fatalf("%q to %v with care %d:\n got %s\nwant %s", b, to, policy, results[0], results[1])
			}
		}
	}
}

func FuzzPlainJSON(f *testing.F) {
	seeds := slices.Concat(seedValues, seedBytes[wamp.JSON], []string{
		string(tableRows(2, `Jürgen \"M\u00fcller\"`)),
		`[0,0.0,0.1,0.3,01,1.]`,
		`[1.5e3,1E2,999999999999999,9007199254740993,0.00000000000001,0.000000000000001,9999999.99999999]`,
		`{"a":"\ud800","\u0061":1e400}`, `{"\ud800":1,"\ud801":2}`, `[1,]`, `{"a":1,}`, `[1}`, `{"a":1]`, `[tru]`,
		`{"":1,"":2}`,
	})
	for _, n := range []int{15, 16, 23, 24, 31, 32, 33, 256} {
		text := strings.Repeat("x", n)
		pairs := ""
		for i := range n {
			pairs += fmt.Sprintf(`"k%d":%d,`, i, i)
		}
		seeds = append(seeds, `{"`+text+`":"`+text+`"}`, "{"+pairs[:len(pairs)-1]+"}", "{"+pairs+`"k1":0}`,
			"["+strings.Repeat("1,", n-1)+"1]", strings.Repeat("[", n)+strings.Repeat("]", n))
	}
	for _, seed := range seeds {
		f.Add([]byte(seed), uint16(0))
		f.Add([]byte(seed+strings.Repeat(" ", 40)), uint16(4096))
	}
	f.Fuzz(func(t *testing.T, b []byte, room uint16) { checkPlainJSON(t, b, int(room)) })
}

// TestShortDecimals checks that decimal fractions convert to the same float as with strconv.
func TestShortDecimals(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var tr Transcoder
	for range 20000 {
		digits := strconv.FormatUint(r.Uint64()>>r.IntN(60)+10, 10)
		point := 1 + r.IntN(len(digits)-1)
		text := digits[:point] + "." + digits[point:]
		want, _ := strconv.ParseFloat(text, 64)
		out, err := tr.transcodeValue(nil, wamp.JSON, wamp.MsgPack, []byte("["+text+"]"))
		if err != nil || !bytes.Equal(out, binary.BigEndian.AppendUint64([]byte{0x91, 0xcb}, math.Float64bits(want))) {
			t.Fatalf("transcoding [%s] gave %x (error %v), want a float with the bits %x",
				text, out, err, math.Float64bits(want))
		}
	}
}

func BenchmarkRows(b *testing.B) {
	var indented bytes.Buffer
	if err := json.Indent(&indented, tableRows(5, "Anna Weber"), "", " "); err != nil {
		b.Fatal(err)
	}
	for _, c := range []struct {
		name string
		raw  []byte
	}{
		{"250B", tableRows(1, "Anna Weber")},
		{"1KB", tableRows(5, "Anna Weber")},
		{"10KB", tableRows(48, "Anna Weber")},
		{"escapes", tableRows(5, `Jürgen \"M\u00fcller\"`)},
		{"indented", indented.Bytes()},
		{"numbers", []byte("[" + strings.Repeat("17,1790000000123,-0.25,", 45) + "0]")},
		{"string", args(b, wamp.JSON, 1000).Raw},
	} {
		p := Payload{N: 1, Raw: c.raw}
		b.Run("parse/"+c.name, func(b *testing.B) {
			frame := AppendPublish(nil, wamp.JSON, 123456, nil, "com.myapp.topic1", p)
			var parser Parser
			var m Message
			for b.Loop() {
				if err := parser.Parse(wamp.JSON, frame, &m); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run("msgpack/"+c.name, func(b *testing.B) {
			var t Transcoder
			var dst []byte
			for b.Loop() {
				var err error
				dst, err = t.TranscodePayload(dst[:0], wamp.JSON, wamp.MsgPack, p)
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

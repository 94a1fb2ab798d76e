package client

import (
	"bytes"
	"encoding/json"
	"math"
	"reflect"
	"runtime"
	"testing"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

var serializersOfBytes = []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR}

// FuzzSendBytes checks that a []byte is sent as the same value as through encoding/json.
func FuzzSendBytes(f *testing.F) {
	for _, size := range []int{0, 1, 2, 3, 23, 24, 255, 256, 65535, 65536} {
		f.Add(bytes.Repeat([]byte{0xff}, size), "<\"\\\n\u2028😀>")
	}
	f.Add([]byte("null"), "\x00AAAA")

	f.Fuzz(func(t *testing.T, data []byte, text string) {
		for _, args := range [][]any{{data}, {text, data, 7, nil, true, data}, {[]byte(nil), data}} {
			for _, s := range serializersOfBytes {
				got, err := argsFor(s, args...).payload.Transcode(wamp.CBOR)
				if err != nil {
					t.Fatalf("transcode %.100q from %v: %v", args, s, err)
				}

				want, _ := Args(args...).payload.Transcode(wamp.CBOR)
				if !bytes.Equal(got.Raw, want.Raw) {
					t.Errorf("%.100q in %v: got %.100x, want %.100x", args, s, got.Raw, want.Raw)
				}
			}
		}
	})
}

// FuzzDecodeBytes checks that a JSON value is decoded into a []byte as through encoding/json.
func FuzzDecodeBytes(f *testing.F) {
	for _, value := range []string{
		`"\u0000"`, `"\u0000AQ=="`, `"\u0000AQ"`, `"\u0000////"`, `"\u0000\/\/\/\/"`, `"\u0000AQ\n=="`, `"\u0000!"`,
		`"AQ=="`, `""`, `null`, `[1]`, `7`, ` "\u0000AQ==" `,
	} {
		f.Add(value)
	}

	f.Fuzz(func(t *testing.T, value string) {
		values := Values{payload: engine.JSONPayload([]byte("["+value+"]"), nil)}
		if !json.Valid([]byte(value)) || values.Len() != 1 {
			t.Skip()
		}

		var got, want []byte
		err := values.Decode(&got)
		wantErr := unmarshalWithBinary([]byte(value), &want)

		if (err == nil) != (wantErr == nil) || !reflect.DeepEqual(got, want) {
			t.Errorf("decode %s: got %#v and %v, want %#v and %v", value, got, err, want, wantErr)
		}
	})
}

func TestBytesAreCopiedOnceInEachDirection(t *testing.T) {
	const runs = 20
	data := make([]byte, 1<<20)

	for _, s := range serializersOfBytes {
		var got []byte
		var err error
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		// The count includes the goroutines of the test's node, so only the lowest one is exact.
		allocations := math.Inf(1)
		for range runs / 2 { // each has a run to warm up
			allocations = min(allocations, testing.AllocsPerRun(1, func() { err = argsFor(s, data).Decode(&got) }))
		}
		runtime.ReadMemStats(&after)

		if err != nil || !bytes.Equal(got, data) {
			t.Fatalf("%v: the data has not arrived unchanged: %v", s, err)
		}
		if allocations > 8 {
			t.Errorf("%v: got %v allocations, want at most 8", s, allocations)
		}

		// Base64 adds a third, and the race detector makes slices.Grow allocate twice.
		copies := float64(after.TotalAlloc-before.TotalAlloc) / runs / float64(len(data))
		if copies > 3.5 {
			t.Errorf("%v: allocated %.1f times the data, want at most 3.5", s, copies)
		}
		t.Logf("%v: %v allocations, %.1f times the data", s, allocations, copies)
	}
}

package bridge

import (
	"encoding/json"
	"net/http"
	"reflect"
	"strings"
	"testing"
)

// Each element of an array is parsed exactly like a body of its own.
func FuzzBatch(f *testing.F) {
	for _, body := range []string{
		`[]`, `[`, `[,]`, `[{}] x`, "\ufeff [null, 1, [], {}]", `[{"topic":"a.b","args":[NaN]}]`, "[{\"topic\":\"\xff\"}]",
		`[{"topic":"a.b","args":[1],"kwargs":{"a":2},"options":{"x_own":1}},{"topic":"a.b","options":{"exclude":[0]}}]`,
	} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if !isBatch(body) {
			return
		}
		items, err := parseBatch(body, "")
		var elements []json.RawMessage
		if json.Unmarshal(body, &elements) != nil || len(elements) > maxBatch {
			return
		}
		if err != nil || len(items) != len(elements) {
			t.Fatalf("%d items of %d elements: %v", len(items), len(elements), err)
		}
		for i, element := range elements {
			if q, err := parseRequest(element, publishPath); !reflect.DeepEqual(items[i], batchItem{q, err}) {
				t.Errorf("element %d: got %+v, want %+v, %v", i, items[i], q, err)
			}
		}
	})
}

func TestTraceparentValidation(t *testing.T) {
	const ids = "-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-"
	zeros := strings.Repeat("0", 32)
	for value, valid := range map[string]bool{
		"00" + ids + "01":                              true,
		"00" + ids + "00":                              true,
		"cc" + ids + "09-later":                        true,
		"cc" + ids + "09later":                         false,
		"cc" + ids + "09-" + strings.Repeat(zeros, 10): false,
		"00" + ids + "01-later":                        false,
		"ff" + ids + "01":                              false,
		"00" + ids + "1":                               false,
		"00" + ids + "01\n":                            false,
		"00" + strings.ToUpper(ids) + "01":             false,
		"00-" + zeros + "-00f067aa0ba902b7-01":         false,
		"00" + ids[:34] + zeros[:16] + "-01":           false,
	} {
		if got := traceparentOf(http.Header{"Traceparent": {value}}); valid && got != value || !valid && got != "" {
			t.Errorf("%q: got %q", value, got)
		}
		if got := traceparentOf(http.Header{"Traceparent": {value, value}}); got != "" {
			t.Errorf("%q twice: got %q", value, got)
		}
	}
}

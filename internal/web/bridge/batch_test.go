package bridge

import (
	"encoding/json"
	"net/http"
	"reflect"
	"strings"
	"testing"
)

// Each element of an array is parsed independently of the others.
func FuzzBatch(f *testing.F) {
	for _, body := range []string{
		`[]`, `[`, `[,]`, `[{}] x`, "\ufeff [null, 1, [], {}]", `[{"topic":"a.b","args":[NaN]}]`,
		"[{\"topic\":\"\xff\"}]",
		`[{"topic":"a.b","args":[1],"kwargs":{"a":2},"options":{"x_own":1}},{"topic":"a.b","options":{"exclude":[0]}}]`,
		`[{"topic":"a","args":` + strings.Repeat("[", 600) + strings.Repeat("]", 600) + "},{\"\xff\":1}," +
			`{"topic":"b"}]`,
	} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		o, err := parseOperation(body, publishPath, "", false)
		var elements []json.RawMessage
		if json.Unmarshal(body, &elements) != nil || elements == nil || len(elements) > maxBatchPublications {
			return
		}
		if err != nil || len(o.messages) != len(elements) {
			t.Fatalf("%d elements: got %+v, %v", len(elements), o, err)
		}
		for i, element := range elements {
			alone, err := parseOperation([]byte("["+string(element)+"]"), publishPath, "", false)
			if err != nil || !reflect.DeepEqual(o.messages[i], alone.messages[0]) {
				t.Errorf("element %d: got %+v, want %+v, %v", i, o.messages[i], alone, err)
			}
		}
	})
}

func TestArrayItemsRefuseUnknownKeys(t *testing.T) {
	for keys, want := range map[string]string{
		`"realm":"tenant.b"`:                   "/publish?realm=NAME",
		`"eligible_authid":["bob"]`:            "move it into options",
		`"arguments":[1]`:                      `unknown key "arguments"`,
		`"procedure":"a.b"`:                    `unknown key "procedure"`,
		`"options":{"eligibleAuthid":["bob"]}`: `unknown option "eligibleAuthid"`,
		`"options":{"timeout":5}`:              `unknown option "timeout"`,
		`"args":[NaN],"kwargs":null,"options":{"eligible_authid":["bob"],"retain":true,"acknowledge":true,"x_own":1}`: "",
	} {
		body := `{"topic":"a.b",` + keys + `}`
		if _, err := parseOperation([]byte(body), publishPath, "", false); err != nil &&
			!strings.Contains(err.Error(), "recipient filter") {
			t.Errorf("%s alone: %v", body, err)
		}
		o, err := parseOperation([]byte("["+body+"]"), publishPath, "", false)
		if err != nil {
			t.Fatal(err)
		}
		if err := o.messages[0].err; (err == nil) != (want == "") ||
			(err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s in an array: got %v, want %q", body, err, want)
		}
	}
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
		if got := traceparentOf(http.Header{"Traceparent": {value}}); (valid && got != value) || (!valid && got != "") {
			t.Errorf("%q: got %q", value, got)
		}
		if got := traceparentOf(http.Header{"Traceparent": {value, value}}); got != "" {
			t.Errorf("%q twice: got %q", value, got)
		}
	}
}

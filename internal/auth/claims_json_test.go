package auth

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
)

// FuzzCanonicalJSON checks that the canonical form, and each lookup in it, agree with encoding/json.
func FuzzCanonicalJSON(f *testing.F) {
	for _, seed := range []string{
		`{"sub":"ann","exp":1e9,"rooms":["a",7,[],{}],"realm_access":{"roles":["x"],"admin":false}}`,
		` { "b" : [ 1 , -0.50E+3 , null , true ] ,` + "\n\t" + `"a" : { } } `,
		`{"role":"user","r\u006fle":"admin","a":{"z":1,"z":2,"y":3}}`,
		`{"a\"":"\\","a#":"\/<&>\ud83d\ude00\ud800","\n":"]}","":""}`,
		"{\"\xff\":\"\u2028\u20ac\x7f\",\"\xfe\":1}",
		`[[[[1]],"]"],2]`, `12`, `"a"`, `null`, `{"a":1}x`, `{"a"`, ``,
	} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, text []byte) {
		got := parseJSON(text)
		if json.Valid(text) {
			expectSameJSON(t, got, jsonValue(text).decode())
		} else if got != "" {
			t.Fatalf("the invalid text %q is parsed as %s", text, got)
		}
	})
}

// expectSameJSON compares a value and all its parts with the result of encoding/json.
func expectSameJSON(t *testing.T, got jsonValue, want any) {
	var encoded strings.Builder
	e := json.NewEncoder(&encoded)
	e.SetEscapeHTML(false)
	if err := e.Encode(want); err != nil {
		t.Fatalf("encode %v: %v", want, err)
	}
	if string(got)+"\n" != encoded.String() {
		t.Fatalf("the canonical form is %s, want %s", got, &encoded)
	}

	if text, _ := want.(string); got.text() != text {
		t.Fatalf("the text of %s is %q, want %q", got, got.text(), text)
	}

	list, _ := want.([]any)
	elements := slices.Collect(got.elements())
	if len(elements) != len(list) {
		t.Fatalf("%s has %d elements, want %d", got, len(elements), len(list))
	}
	for i, element := range elements {
		expectSameJSON(t, element, list[i])
	}

	object, _ := want.(map[string]any)
	if n := len(maps.Collect(got.members())); n != len(object) {
		t.Fatalf("%s has %d members, want %d", got, n, len(object))
	}
	for name, value := range object {
		expectSameJSON(t, got.member(name), value)
	}
}

//go:build !slim

package main

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"kleeblatt/internal/client"
)

const payloadArgsHelp = `
Each remaining argument is a JSON value, or key=JSON for a keyword argument. An argument that is not valid JSON and
does not start like a JSON object, array or string is treated as a string: hello means "hello".
`

// keywordArgumentPattern matches key=VALUE. The zero-width joiners are a part of words in some
// scripts.
var keywordArgumentPattern = regexp.MustCompile(`(?s)^([\pL_][\pL\pM\pN\x{200c}\x{200d}_.-]*)=(.*)$`)

// parsePayload converts command-line arguments to positional and keyword arguments.
func parsePayload(words []string) (client.Payload, error) {
	args := []any{}
	kwargs := map[string]any{}
	for i, word := range words {
		// A shell drops the zero bytes of UTF-16, so an argument can only be UTF-8.
		w, err := decodeInput([]byte(word))
		if err != nil || !utf8.ValidString(word) {
			return client.Payload{}, usageErrorf("argument %d of the payload %v", i+1, errNotUTF8)
		}

		if m := keywordArgumentPattern.FindStringSubmatch(w); m != nil {
			if _, twice := kwargs[m[1]]; twice {
				return client.Payload{}, usageErrorf("duplicate keyword argument %s", m[1])
			}
			v, err := parsePayloadValue(m[2])
			if err != nil {
				return client.Payload{}, err
			}
			kwargs[m[1]] = v
			continue
		}

		v, err := parsePayloadValue(w)
		if err != nil {
			return client.Payload{}, err
		}
		args = append(args, v)
	}
	return client.NewPayload(args, kwargs)
}

// parsePayloadValue passes JSON through unchanged, so that numbers lose no digits. Other text
// becomes a string.
func parsePayloadValue(word string) (any, error) {
	word, err := decodeInput([]byte(word))
	if err != nil {
		return nil, usageErrorf("an argument of the payload %v", err)
	}

	if json.Valid([]byte(word)) {
		return json.RawMessage(word), nil
	}
	if strings.ContainsRune(`{["`, firstRune(strings.TrimSpace(word))) {
		return nil, usageErrorf("%s is not valid JSON", word)
	}
	return word, nil
}

func firstRune(s string) rune {
	for _, r := range s {
		return r
	}
	return ' '
}

// payloadJSONLine holds the args and kwargs of a payload as the commands print them in JSON. Output
// structs that have additional fields embed it.
type payloadJSONLine struct {
	Args   json.RawMessage `json:"args"`
	Kwargs json.RawMessage `json:"kwargs"`
}

func newPayloadJSONLine(p client.Payload) (payloadJSONLine, error) {
	args, kwargs, err := p.JSON()
	return payloadJSONLine{args, kwargs}, err
}

// printJSONLine writes v as one line of JSON in a single write, so that a reader sees complete
// lines immediately.
func printJSONLine(io stdio, v any) error {
	line, err := json.Marshal(v)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(io.stdout, "%s\n", line)
	return err
}

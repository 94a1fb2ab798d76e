//go:build !slim

package plugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"
	"github.com/tetratelabs/wazero"

	"kleeblatt/internal/base/textfile"
	"kleeblatt/internal/session/hook"
)

// TestReport is the result of running a test file.
type TestReport struct {
	MessageCount int
	Mismatches   []Mismatch
	// PeakMessageSteps is the most steps that one message took, and MessageStepLimit is the limit.
	PeakMessageSteps, MessageStepLimit int
}

// Mismatch describes a line of a test file whose expectation the plugin did not meet.
type Mismatch struct {
	Line                   int
	Subject, Expected, Got string
}

// RunTestFile passes the messages of a YAML test file to a plugin and checks its verdicts.
// docs/build/plugins.md describes the format. It calls log for each text that the plugin
// logs, with the line of the current message. It returns an error if the plugin cannot be loaded or
// the file is invalid.
func RunTestFile(name string, module, testFile []byte, log func(line int, text string)) (*TestReport, error) {
	text, err := textfile.Decode(testFile)
	if err != nil {
		return nil, fmt.Errorf("the file %w", err)
	}

	file, err := parser.ParseBytes(text, 0)
	if err != nil {
		return nil, yamlError(err)
	}

	report := &TestReport{MessageStepLimit: maxMessageSteps}
	cache := wazero.NewCompilationCache()
	defer cache.Close(context.Background())
	for _, d := range file.Docs {
		if d.Body == nil {
			continue
		}
		p := testRunner{report: report, compilationCache: cache, log: log, now: 1_800_000_000_000}
		if err := p.run(name, module, d.Body); err != nil {
			return nil, err
		}
	}

	if report.MessageCount == 0 && len(report.Mismatches) == 0 {
		return nil, errors.New("the test file has no messages")
	}
	return report, nil
}

func yamlError(err error) error {
	var y yaml.Error
	if errors.As(err, &y) && y.GetToken() != nil && y.GetToken().Position != nil {
		return fmt.Errorf("line %d: invalid YAML: %s. Quote strings that contain a colon, # or quotes",
			y.GetToken().Position.Line, y.GetMessage())
	}
	return fmt.Errorf("invalid YAML: %w", err)
}

// testRunner runs one YAML document of a test file, with a new instance of the plugin.
type testRunner struct {
	report           *TestReport
	compilationCache wazero.CompilationCache
	log              func(line int, text string)
	line             int // the line number of the current message in the test file
	now              int64
}

func lineOf(n ast.Node) int {
	if t := n.GetToken(); t != nil && t.Position != nil {
		return t.Position.Line
	}
	return 1
}

// forEachYAMLKey calls f for each key of a YAML mapping, and fails on a key that is not in the
// comma-separated list validKeys. The subject parameter names the mapping in error messages.
func forEachYAMLKey(n ast.Node, subject, validKeys string, f func(key string, value ast.Node) error) error {
	m, ok := n.(ast.MapNode)
	if !ok {
		return fmt.Errorf("line %d: %s must be a map with these keys: %s", lineOf(n), subject, validKeys)
	}

	for it := m.MapRange(); it.Next(); {
		key := it.Key().String()
		if text, ok := it.Key().(*ast.StringNode); ok {
			key = text.Value // the key without its quotes, in case the file is JSON
		}
		if !strings.Contains(", "+validKeys+",", ", "+key+",") {
			return fmt.Errorf("line %d: %s has the unknown key %s; valid keys are %s",
				lineOf(it.Key()), subject, key, validKeys)
		}
		if err := f(key, it.Value()); err != nil {
			return err
		}
	}
	return nil
}

// decodeValue stores the value of a key in v, which points to one of the types below.
// yaml.NodeToValue would do the same, but would add 250 KB to the binary.
func decodeValue(key string, n ast.Node, v any) error {
	value, err := yamlNodeValue(n)
	if err != nil {
		return err
	}

	ok := false
	want := "an integer"
	if key == "after" {
		want = "an integer number of milliseconds, such as 5000"
	}
	switch v := v.(type) {
	case *any:
		*v = value
		ok = true
	case *string:
		*v, ok = value.(string)
		want = "a string: put it in quotes"
	case *int64:
		*v, ok = value.(int64)
	case *uint64:
		var number int64
		number, ok = value.(int64)
		*v = uint64(number)
	case *[]any:
		*v, ok = value.([]any)
		want = "a list, such as [1, two]"
	case *map[string]any:
		*v, ok = value.(map[string]any)
		want = "a map, such as {key: 1}"
	}

	if !ok {
		return fmt.Errorf("line %d: %s must be %s", lineOf(n), key, want)
	}
	return nil
}

// yamlNodeValue converts a YAML node to the Go values that appendMsgPack accepts.
func yamlNodeValue(n ast.Node) (any, error) {
	switch n := n.(type) {
	case *ast.NullNode:
		return nil, nil
	case *ast.BoolNode:
		return n.Value, nil
	case *ast.IntegerNode:
		if v, ok := n.Value.(uint64); ok && v <= math.MaxInt64 {
			return int64(v), nil
		}
		return n.Value, nil
	case *ast.FloatNode:
		return n.Value, nil
	case *ast.StringNode:
		return n.Value, nil
	case *ast.LiteralNode:
		return n.Value.Value, nil
	case *ast.SequenceNode:
		all := make([]any, len(n.Values))
		for i, v := range n.Values {
			var err error
			all[i], err = yamlNodeValue(v)
			if err != nil {
				return nil, err
			}
		}
		return all, nil
	case ast.MapNode:
		all := map[string]any{}
		for it := n.MapRange(); it.Next(); {
			key, err := yamlNodeValue(it.KeyValue().Key)
			if err != nil {
				return nil, err
			}
			all[fmt.Sprint(key)], err = yamlNodeValue(it.Value())
			if err != nil {
				return nil, err
			}
		}
		return all, nil
	}
	return nil, fmt.Errorf("line %d: test files do not support YAML anchors or tags", lineOf(n))
}

func (r *testRunner) run(name string, module []byte, n ast.Node) error {
	var settings any
	expectedSettingsError := ""
	expectedErrorLine := 0
	var messages []ast.Node
	err := forEachYAMLKey(n, "a test", "settings, refused, messages", func(key string, v ast.Node) error {
		switch key {
		case "settings":
			return decodeValue(key, v, &settings)
		case "refused":
			expectedErrorLine = lineOf(v)
			return decodeValue(key, v, &expectedSettingsError)
		}

		list, ok := v.(*ast.SequenceNode)
		if !ok {
			return fmt.Errorf("line %d: messages must be a list", lineOf(v))
		}
		messages = list.Values
		return nil
	})
	if err != nil {
		return err
	}

	var text []byte
	if settings != nil {
		text, err = json.Marshal(settings)
		if err != nil {
			return fmt.Errorf("the settings cannot be converted to JSON: %w", err)
		}
	}

	plugin, err := compile(name, module, text, r.compilationCache)
	if expectedErrorLine > 0 {
		r.report.MessageCount++
		got := "the plugin accepted the settings"
		if err != nil {
			got = err.Error()
		} else {
			plugin.Close()
		}
		if err == nil || !strings.Contains(got, expectedSettingsError) {
			r.report.Mismatches = append(r.report.Mismatches,
				Mismatch{expectedErrorLine, "settings", "refused: " + expectedSettingsError, got})
		}
		return nil
	}

	if err != nil {
		return err
	}
	defer plugin.Close()

	i, err := plugin.Instance(func(text string) { r.log(r.line, text) })
	if err != nil {
		return err
	}
	defer i.Close()

	for _, m := range messages {
		if err := r.checkMessage(i, m); err != nil {
			return err
		}
	}
	return nil
}

const validMessageKeys = "publish, call, testament, args, kwargs, payload, options, " +
	"realm, authid, role, session, after, expect"

func (r *testRunner) checkMessage(i *Instance, n ast.Node) error {
	r.line = lineOf(n)
	m := hook.Message{Session: 1, Realm: "realm1", AuthID: "anna", Role: "user"}
	var args []any
	var kwargs, options map[string]any
	var uri, payload, expect, subject string
	var after int64
	err := forEachYAMLKey(n, "a message", validMessageKeys, func(key string, v ast.Node) error {
		switch key {
		case "publish", "call", "testament":
			m.Kind = map[string]hook.Kind{"publish": hook.Publish, "call": hook.Call, "testament": hook.Testament}[key]
			err := decodeValue(key, v, &uri)
			subject = key + " " + uri
			return err
		}

		targetByKey := map[string]any{
			"args": &args, "kwargs": &kwargs, "payload": &payload, "options": &options,
			"realm": &m.Realm, "authid": &m.AuthID, "role": &m.Role, "session": &m.Session,
			"after": &after, "expect": &expect,
		}
		return decodeValue(key, v, targetByKey[key])
	})
	if err != nil {
		return err
	}

	if m.Kind == 0 || expect == "" {
		return fmt.Errorf("line %d: a message needs publish, call or testament with a URI, "+
			"and expect with the expected verdict", r.line)
	}

	r.now += after
	m.URI = []byte(uri)
	m.Now = r.now
	if len(options) > 0 {
		m.Options = appendMsgPack(nil, options)
	}
	switch {
	case payload != "":
		m.Payload = appendMsgPack(nil, []byte(payload))
	case kwargs != nil:
		m.Payload = appendMsgPack(appendMsgPack(nil, args), kwargs)
	case args != nil:
		m.Payload = appendMsgPack(nil, args)
	}

	verdict := i.Evaluate(&m)
	r.report.MessageCount++
	r.report.PeakMessageSteps = max(r.report.PeakMessageSteps, i.stepsTaken())

	got := formatVerdict(verdict)
	if rest, ok := strings.CutPrefix(got, expect); !ok || (rest != "" && !strings.ContainsAny(rest[:1], " ,;:")) {
		r.report.Mismatches = append(r.report.Mismatches, Mismatch{r.line, subject, expect, got})
	}
	return nil
}

// formatVerdict returns a verdict in the notation of test files.
func formatVerdict(v hook.Verdict) string {
	switch {
	case v.Failed:
		return "failed"
	case v.Action == hook.Refuse:
		return strings.TrimSpace("refuse " + v.Error + " " + v.Text)
	case v.Action == hook.Drop:
		return "drop"
	case v.Action == hook.Replace:
		return "replace " + formatMsgPack(v.Payload)
	}
	return "pass"
}

package plugin

import (
	"encoding/binary"
	"math"
	"os"
	"testing"

	"kleeblatt/internal/session/hook"
)

// JSON clients get null for these numbers, which the schemas do not allow.
func TestSchemaRefusesNonFiniteNumbers(t *testing.T) {
	module, err := os.ReadFile("examples/schema/schema.wasm")
	if err != nil {
		t.Fatal(err)
	}
	instance, _ := load(t, module, `{
		"type": {"args": {"items": {"type": "number"}}},
		"minimum": {"args": {"items": {"minimum": 0}}},
		"maximum": {"args": {"items": {"maximum": 100}}},
		"exclusive": {"args": {"items": {"exclusiveMinimum": 0}}},
		"multiple": {"args": {"items": {"multipleOf": 0.5}}}}`)

	for _, uri := range []string{"type", "minimum", "maximum", "exclusive", "multiple"} {
		for number, want := range map[float64]hook.Action{
			2.5: hook.Pass, math.NaN(): hook.Refuse, math.Inf(1): hook.Refuse, math.Inf(-1): hook.Refuse,
		} {
			payload := binary.BigEndian.AppendUint64([]byte{0x91, 0xcb}, math.Float64bits(number))

			verdict := instance.Evaluate(&hook.Message{Kind: hook.Publish, URI: []byte(uri), Payload: payload})

			if verdict.Action != want {
				t.Errorf("%s: %v got the action %v, want %v", uri, number, verdict.Action, want)
			}
		}
	}
}

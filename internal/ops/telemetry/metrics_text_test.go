package telemetry

import "testing"

func TestLabelsHaveNoControlCharacters(t *testing.T) {
	for realm, want := range map[string]string{
		"tenant.\x1b[2J\r":    "tenant.#1b[2J#0d",
		"tenant.\u009b\u202e": "tenant.#c2#9b#e2#80#ae",
		"tenant.\xff":         "tenant.#ff",
		"tenant.\"\\\nü":      `tenant.\"\\\nü`,
	} {
		if got := string(appendLabelValue(nil, realm)); got != want {
			t.Errorf("%q: got %q, want %q", realm, got, want)
		}
	}
}

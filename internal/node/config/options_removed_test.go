package config

import (
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

func TestRemovedOptionsAreRefusedWithTheirRemedy(t *testing.T) {
	for key := range removedOptions {
		check := func(t *testing.T, args ...string) {
			t.Helper()
			_, err := Parse(args)
			if err == nil || !strings.Contains(err.Error(), "the setting "+key+" no longer exists") {
				t.Errorf("got %v, want a refusal that names %s", err, key)
			}
		}

		t.Run(key+" in a file", func(t *testing.T) {
			check(t, "--config", testutil.TempFile(t, "node.yaml", key+": yes\n"))
		})
		t.Run(key+" as a flag", func(t *testing.T) {
			check(t, "--"+strings.ReplaceAll(key, "_", "-"))
		})
		t.Run(key+" as a variable", func(t *testing.T) {
			t.Setenv(envVarPrefix+strings.ToUpper(key), "yes")
			check(t)
		})
	}
}

package config

import (
	"fmt"
	"reflect"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

// parseLimit sets a limit in one place, and returns the settings that hold limits.
func parseLimit(t *testing.T, place, key, value string) (Config, error) {
	option := findOption("limits." + key)
	env := testEnv()
	var words []string
	switch place {
	case "flag":
		words = []string{"--" + option.flagName(), value}
	case "variable":
		env.lookupVariable = func(name string) (string, bool) {
			if name != option.envVarName() {
				return "", false
			}
			return value, true
		}
	default:
		words = []string{"--config", testutil.TempFile(t, "k.yaml", fmt.Sprintf(place, key+": "+value))}
	}

	c, err := parse(words, env)
	return Config{Limits: c.Limits, Roles: c.Roles, Realms: c.Realms}, err
}

var placesOfLimits = []string{
	"flag", "variable", "limits: {%s}", "roles: {anonymous: {limits: {%s}}}", "realms: [{name: a, limits: {%s}}]",
}

func TestRatesMayEndInPerSecond(t *testing.T) {
	for _, place := range placesOfLimits {
		for key, value := range map[string]string{"rate": "100", "min_read_rate": "256KiB"} {
			want, err := parseLimit(t, place, key, value)
			if err != nil {
				t.Fatalf("%s: parse %s %s: %v", place, key, value, err)
			}

			got, err := parseLimit(t, place, key, value+"/s")

			if err != nil {
				t.Errorf("%s: parse %s %s/s: %v", place, key, value, err)
			} else if !reflect.DeepEqual(got, want) {
				t.Errorf("%s: %s %s has another meaning with /s", place, key, value)
			}
		}
	}
}

func TestOnlyRatesEndInPerSecond(t *testing.T) {
	for _, place := range placesOfLimits {
		for key, values := range map[string][]string{
			"message":       {"1MiB/s"},
			"calls":         {"100/s"},
			"rate":          {"/s", "off/s", "100/s/s", "100/m", "1KiB/s"},
			"min_read_rate": {"/s", "never/s", "1MiB/s/s", "1KiB/s"},
		} {
			for _, value := range values {
				if _, err := parseLimit(t, place, key, value); err == nil {
					t.Errorf("%s: %s accepts %s, want an error", place, key, value)
				}
			}
		}
	}
}

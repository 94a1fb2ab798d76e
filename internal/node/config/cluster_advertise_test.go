package config

import (
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

func TestAdvertise(t *testing.T) {
	for flags, want := range map[string]string{
		"":                                " 127.0.0.1:7947",
		"--advertise 192.0.2.1":           "192.0.2.1:7946 192.0.2.1:7947",
		"--advertise fd00::1":             "[fd00::1]:7946 [fd00::1]:7947",
		"--advertise [fd00::1]":           "[fd00::1]:7946 [fd00::1]:7947",
		"--advertise [fd00::1]:17946":     "[fd00::1]:17946 [fd00::1]:17947",
		"--advertise node1.example:17946": "node1.example:17946 node1.example:17947",
		"--advertise 192.0.2.1:17946 --link 127.0.0.1:9000": "192.0.2.1:17946 192.0.2.1:9000",
	} {
		c := mustParse(t, strings.Fields(flags)...)
		if got := c.AdvertisedGossip() + " " + c.AdvertisedLink(c.Link); got != want {
			t.Errorf("%s: got %s, want %s", flags, got, want)
		}
	}
	for _, value := range []string{
		"0.0.0.0:7946", ":7946", "192.0.2.1:", "192.0.2.1:0", "192.0.2.1:65535", "192.0.2.1:7946 --gossip 127.0.0.1:0",
	} {
		if _, err := parse(strings.Fields("--advertise "+value), testEnv()); err == nil ||
			!strings.HasPrefix(err.Error(), "--advertise: ") {
			t.Errorf("parsing --advertise %s returned %v, want an error that names the flag", value, err)
		}
	}
}

func TestSeedFileWarnings(t *testing.T) {
	for file, warnings := range map[string]int{
		testutil.TempFile(t, "seeds", "10.0.0.2:7946 # rack 4\n"): 0, testutil.TempFile(t, "seeds", "10.0.0.2\n"): 1,
		filepath.Join(t.TempDir(), "missing"): 1,
	} {
		if c := mustParse(t, "--join", "file:"+file); len(c.Warnings) != warnings ||
			(warnings > 0 && !strings.Contains(c.Warnings[0], file)) {
			t.Errorf("the seed file %s causes the warnings %q, want %d that name it", file, c.Warnings, warnings)
		}
	}
}

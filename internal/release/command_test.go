package release

import (
	"io"
	"strings"
	"testing"
)

func TestExitStatusOfCommands(t *testing.T) {
	commands := map[string]func([]string, io.Writer, io.Writer) int{"image": ImageCommand, "bundle": BundleCommand}
	for line, want := range map[string]int{
		"image --help":           0,
		"image --binary missing": 1,
		"image bin/kleeblatt":    2,
		"bundle --help":          0,
		"bundle --unknown":       2,
		"bundle bin/kleeblatt":   2,
	} {
		words := strings.Fields(line)
		var stderr strings.Builder

		status := commands[words[0]](words[1:], io.Discard, &stderr)

		if status != want {
			t.Errorf("%s: got status %d, want %d", line, status, want)
		}
		if hasFailed := status != 0; hasFailed != (stderr.Len() > 0) {
			t.Errorf("%s: got status %d with the message %q", line, status, &stderr)
		}
	}
}

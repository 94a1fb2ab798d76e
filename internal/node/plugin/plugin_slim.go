//go:build slim

package plugin

import (
	"errors"

	"kleeblatt/internal/session/hook"
)

// Plugin and Instance are stubs in a slim build, which rejects a configuration with plugins.
type (
	Plugin   struct{}
	Instance struct{}
)

// Compile returns an error, because a slim build does not support plugins.
func Compile(string, []byte, []byte) (*Plugin, error) {
	return nil, errors.New("this slim build does not support plugins: " +
		"remove them from the configuration, or use the full build")
}

func (*Plugin) Describe() Description { return Description{} }

func (*Plugin) Instance(func(text string)) (*Instance, error) { return nil, nil }

func (*Plugin) Close() {}

func (*Instance) Evaluate(*hook.Message) hook.Verdict { return hook.Verdict{} }

func (*Instance) Counters() []Counter { return nil }

func (*Instance) Close() {}

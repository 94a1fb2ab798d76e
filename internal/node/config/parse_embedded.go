package config

import (
	"errors"
	"regexp"
	"strings"
)

// ParseEmbedded is like Parse, for a node that is embedded in another program. The file parameter
// is the YAML text to use in place of --config, or nil, and fileName is its name in errors. The
// KLEEBLATT_* environment variables are ignored, because the program may run several nodes; only
// variables that the YAML text refers to are read. Errors and warnings name YAML keys instead of
// flags.
func ParseEmbedded(file []byte, fileName string, args []string) (Config, error) {
	e := systemEnvironment()
	e.lookupVariable = func(string) (string, bool) { return "", false }
	e.environ = nil

	p := newParser(e)
	p.isEmbedded = true
	p.embeddedNodeYAML = file
	p.embeddedNodeFileName = fileName

	err := p.parse(args)
	var problems Problems
	if errors.As(err, &problems) {
		for i := range problems {
			problems[i].Location = FlagsToKeys(problems[i].Location)
			problems[i].Text = FlagsToKeys(problems[i].Text)
		}
	}
	if err != nil {
		return Config{}, err
	}

	p.config.CallsSaid = len(p.locationsByKey["limits.calls"]) > 0
	p.config.ConnectionsPerAddressSaid = len(p.locationsByKey["limits.connections_per_address"]) > 0

	for i, w := range p.config.Warnings {
		p.config.Warnings[i] = FlagsToKeys(w)
	}
	for i, o := range p.config.Overrides {
		p.config.Overrides[i] = FlagsToKeys(o)
	}
	return p.config, nil
}

// disablesListeners reports whether an assignment is "listen: off" for an embedded node.
func (p *parser) disablesListeners(a optionAssignment) bool {
	return p.isEmbedded && a.option.key == "listen" && a.value == "off"
}

// flagPattern matches a flag in a message, with the placeholder or value that follows it: FILE,
// HOST:PORT or off.
var flagPattern = regexp.MustCompile(`--([a-z][a-z-]*)( [A-Z]+(?::[A-Z]+)?\b| off\b)?`)

// FlagsToKeys replaces the flags in a message with their keys: "set --cert FILE" becomes "set cert:
// FILE".
func FlagsToKeys(text string) string {
	return flagPattern.ReplaceAllStringFunc(text, func(flag string) string {
		name, value, hasValue := strings.Cut(strings.TrimPrefix(flag, "--"), " ")
		o := findFlag(name)
		switch {
		case name == configFlag:
			return "the file"
		case o == nil:
			return flag
		case o.valuePlaceholder == "":
			return o.key + ": true"
		case hasValue:
			return o.key + ": " + value
		}
		return o.key
	})
}

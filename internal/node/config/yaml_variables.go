package config

import (
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"
)

// This file replaces each {env: NAME} in the syntax tree by the variable's value, before the
// settings are read. The value becomes a string node and is never parsed as YAML, so a variable
// cannot add keys to the file.

// variableKey is the only key of a reference to an environment variable.
const variableKey = "env"

// variableReference is one {env: NAME} of the file.
type variableReference struct {
	name  string
	value string // "" if the variable is missing or empty
	// The locations of the reference and of its key. The readers report an invalid value at one of
	// them.
	at, keyAt location
}

// referencedVariable returns NAME if n has the form {env: NAME}.
func referencedVariable(n ast.Node) (name string, ok bool) {
	m, ok := n.(*ast.MappingNode)
	if !ok || len(m.Values) != 1 || findEntry(m, variableKey) == nil {
		return "", false
	}
	return scalarText(m.Values[0].Value)
}

// readVariable returns the value of a variable that the configuration names.
func readVariable(name string) (string, error) {
	value := os.Getenv(name)
	if trimInvisibleSpace(value) == "" {
		return "", errors.New("the environment has no variable " + redactVariable(name) + ", or it is empty")
	}
	// An env file that was saved on Windows leaves a CR at the end of the value.
	return strings.TrimRight(value, "\r\n"), nil
}

// substituteVariables returns n with its references replaced. The path lists the keys that lead to
// n. It copies the tree, because an alias may use the same node in a place where env is an ordinary
// key.
func (r *yamlReader) substituteVariables(n ast.Node, path []string, keyAt location) ast.Node {
	if isOpaque(path) {
		return n
	}
	if name, ok := referencedVariable(n); ok && !allowsKeyNamedEnv(path) {
		return r.substituteVariable(n, name, path[len(path)-1], keyAt)
	}

	switch n := n.(type) {
	case *ast.SequenceNode:
		list := *n
		list.Values = make([]ast.Node, len(n.Values))
		for i, v := range n.Values {
			list.Values[i] = r.substituteVariables(v, path, keyAt)
		}
		return &list
	case *ast.MappingNode:
		mapping := *n
		mapping.Values = make([]*ast.MappingValueNode, len(n.Values))
		for i, kv := range n.Values {
			key, _ := scalarText(kv.Key)
			value := r.substituteVariables(kv.Value, append(path, key), r.locationOf(kv.Key))
			mapping.Values[i] = ast.MappingValue(kv.Start, kv.Key, value)
		}
		return &mapping
	}
	return n
}

// isOpaque reports whether the node does not interpret the value at path: it ignores it, or passes
// it to a plugin.
func isOpaque(path []string) bool {
	return (len(path) == 1 && strings.HasPrefix(path[0], ignoredKeyPrefix)) ||
		slices.Equal(path, []string{pluginsKey, settingsKey})
}

// allowsKeyNamedEnv reports whether env is an ordinary key in the mapping at path: a setting, an
// HTTP header or a listener. assignAnonymousMapping decides the last case, once the listeners are
// known.
func allowsKeyNamedEnv(path []string) bool {
	return len(path) == 0 || slices.Equal(path, []string{httpProceduresKey, "headers"}) ||
		slices.Equal(path, []string{"anonymous"})
}

func (r *yamlReader) substituteVariable(n ast.Node, name, key string, keyAt location) ast.Node {
	p := r.parser
	at := r.locationOf(n)

	value, err := readVariable(name)
	if err != nil {
		problem := Problem{
			Line:     at.line,
			Location: at.String(),
			Text:     displayUnknownKey(key, n, nil) + ": " + err.Error(),
		}
		p.missingVariables = append(p.missingVariables, problem)
	}

	text := ast.String(n.GetToken())
	text.Value = trimInvisibleSpace(value)

	p.variableReferences[text] = variableReference{name: name, value: value, at: at, keyAt: keyAt}
	p.referencedEnvVars[name] = true
	return text
}

// problemsWithVariables returns all problems. A missing variable replaces the other problems of its
// line, which usually follow from it. An invalid value is named by its variable, because the wrong
// variable may hold a secret.
func (p *parser) problemsWithVariables() Problems {
	referencesAt := map[string][]variableReference{}
	for _, ref := range p.variableReferences {
		for _, at := range []string{ref.at.String(), ref.keyAt.String()} {
			referencesAt[at] = append(referencesAt[at], ref)
		}
	}

	all := slices.Clone(p.missingVariables)
	for _, problem := range p.problems {
		references := referencesAt[problem.Location]
		if slices.ContainsFunc(references, func(ref variableReference) bool { return ref.value == "" }) {
			continue
		}

		for _, ref := range references {
			quoted := quoteForError(trimInvisibleSpace(ref.value))
			problem.Text = strings.ReplaceAll(problem.Text, quoted, "the value of "+escapeForError(ref.name))
		}
		all = append(all, problem)
	}
	return all
}

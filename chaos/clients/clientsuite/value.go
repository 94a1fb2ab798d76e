package clientsuite

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"strconv"
	"strings"
)

var (
	tokenRegexp     = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|[^\s,:\[\]{}"]+`)
	variableRegexp  = regexp.MustCompile(`@[a-z][a-z_0-9]*`)
	conditionRegexp = regexp.MustCompile(`^(<=|>=|<|>)(\d+)$`)
)

// parseValues parses a sequence of JSON values in which strings need no quotes. The name of a WAMP
// message type stands for its number.
func parseValues(text string) ([]any, error) {
	quoted := tokenRegexp.ReplaceAllStringFunc(text, func(word string) string {
		if code, ok := messageTypes[word]; ok {
			return fmt.Sprint(code)
		}
		if json.Valid([]byte(word)) {
			return word
		}
		return strconv.Quote(word)
	})
	var values []any
	for decoder := json.NewDecoder(strings.NewReader(quoted)); ; {
		var v any
		err := decoder.Decode(&v)
		if errors.Is(err, io.EOF) {
			return values, nil
		}
		if err != nil {
			return nil, err
		}
		values = append(values, v)
	}
}

// variables holds the values of a scenario's @names.
type variables map[string]any

// expand returns a copy of v in which the variables are replaced. A string that is just a variable
// becomes its value.
func (vars variables) expand(v any) (any, error) {
	var failure error
	lookup := func(name string) any {
		value, ok := vars[name]
		if !ok {
			failure = fmt.Errorf("%s has no value yet", name)
		}
		return value
	}
	expanded := transformValues(v, func(v any) (any, bool) {
		text, ok := v.(string)
		if !ok {
			return nil, false
		}
		if isVariable(text) {
			return lookup(text), true
		}
		return variableRegexp.ReplaceAllStringFunc(text, func(name string) string {
			return fmt.Sprint(lookup(name))
		}), true
	})
	return expanded, failure
}

func isVariable(text string) bool { return text != "" && variableRegexp.FindString(text) == text }

// transformValues copies a tree of lists and dictionaries. Where replace returns true, its result
// takes the place of the value.
func transformValues(v any, replace func(any) (any, bool)) any {
	if replacement, ok := replace(v); ok {
		return replacement
	}
	switch v := v.(type) {
	case []any:
		list := make([]any, len(v))
		for i, element := range v {
			list[i] = transformValues(element, replace)
		}
		return list
	case map[string]any:
		dict := make(map[string]any, len(v))
		for key, element := range v {
			dict[key] = transformValues(element, replace)
		}
		return dict
	}
	return v
}

// absentValue stands for a key or list element that a value does not have.
type absentValue struct{}

// A matcher compares values with patterns. It collects the values of new variables in bound, and
// leaves known unchanged.
type matcher struct{ knownVars, newlyBoundVars variables }

// match reports whether the list of values starts with the patterns, and returns the variables that
// this binds.
func (vars variables) match(patterns, values []any) (variables, bool) {
	m := matcher{knownVars: vars, newlyBoundVars: variables{}}
	return m.newlyBoundVars, m.matchPrefix(patterns, values)
}

func (m matcher) matchPrefix(patterns, values []any) bool {
	for i, pattern := range patterns {
		var value any = absentValue{}
		if i < len(values) {
			value = values[i]
		}
		if !m.matchValue(pattern, value) {
			return false
		}
	}
	return true
}

func (m matcher) matchValue(pattern, value any) bool {
	missing := value == absentValue{}
	switch pattern := pattern.(type) {
	case string:
		return m.matchWord(pattern, value)
	case []any:
		list, ok := value.([]any)
		if last := len(pattern) - 1; last >= 0 && pattern[last] == "..." {
			return ok && m.matchPrefix(pattern[:last], list)
		}
		return (ok || missing) && len(list) == len(pattern) && m.matchPrefix(pattern, list)
	case map[string]any:
		dict, ok := value.(map[string]any)
		if !ok && !missing {
			return false
		}
		for key, want := range pattern {
			got, ok := dict[key]
			if !ok {
				got = absentValue{}
			}
			if !m.matchValue(want, got) {
				return false
			}
		}
		return true
	}
	return pattern == value
}

func (m matcher) matchWord(pattern string, value any) bool {
	switch {
	case pattern == "_":
		return true
	case pattern == "unset":
		return value == absentValue{} || value == nil || value == false
	case strings.HasPrefix(pattern, "!"):
		return !m.matchWord(pattern[1:], value)
	case value == absentValue{}:
		return false
	case isVariable(pattern):
		return m.matchVariable(pattern, value)
	case strings.HasPrefix(pattern, "~"):
		text, ok := value.(string)
		matched, _ := regexp.MatchString(pattern[1:], text)
		return ok && matched
	case conditionRegexp.MatchString(pattern):
		number, ok := value.(float64)
		return ok && satisfiesCondition(pattern, number)
	}
	expanded, err := m.knownVars.expand(pattern)
	return err == nil && expanded == value
}

func (m matcher) matchVariable(name string, value any) bool {
	for _, vars := range []variables{m.knownVars, m.newlyBoundVars} {
		if want, ok := vars[name]; ok {
			return reflect.DeepEqual(want, value)
		}
	}
	m.newlyBoundVars[name] = value
	return true
}

// satisfiesCondition reports whether a number satisfies a condition such as "<=5".
func satisfiesCondition(pattern string, number float64) bool {
	parts := conditionRegexp.FindStringSubmatch(pattern)
	limit, _ := strconv.ParseFloat(parts[2], 64)
	switch parts[1] {
	case "<":
		return number < limit
	case "<=":
		return number <= limit
	case ">":
		return number > limit
	}
	return number >= limit
}

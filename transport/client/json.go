package client

import (
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	fastjson "github.com/goccy/go-json"
)

// The rules of encoding/json define how values are converted, but that package takes most of an
// event's time. goccy/go-json converts the plain types instead. It differs in rare uses of custom
// methods and of the option "string", and its errors have other types. So encoding/json converts
// all other types, and repeats each conversion that fails.

// maxPlainDepth limits the nested lists and maps that isPlainValue inspects, and so ends a cycle.
const maxPlainDepth = 8

// typeClass describes a type and all types that it contains.
type typeClass struct {
	isSpecial bool // encoding/json has to convert it
	hasAny    bool // it has an empty interface, whose value can have any type
}

var typeClasses sync.Map // from reflect.Type to typeClass

var customConversions = []reflect.Type{
	reflect.TypeFor[json.Marshaler](), reflect.TypeFor[json.Unmarshaler](),
	reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextUnmarshaler](),
}

func classOf(t reflect.Type) typeClass {
	if known, ok := typeClasses.Load(t); ok {
		return known.(typeClass)
	}

	var class typeClass
	class.add(t, map[reflect.Type]bool{})
	typeClasses.Store(t, class)
	return class
}

func (c *typeClass) add(t reflect.Type, seen map[reflect.Type]bool) {
	if seen[t] || t == reflect.TypeFor[time.Time]() {
		return
	}
	seen[t] = true
	c.isSpecial = c.isSpecial || slices.ContainsFunc(customConversions, reflect.PointerTo(t).Implements)

	switch t.Kind() {
	case reflect.Interface:
		c.hasAny = true
		c.isSpecial = c.isSpecial || t.NumMethod() > 0
	case reflect.Map:
		c.add(t.Key(), seen)
		c.add(t.Elem(), seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		c.add(t.Elem(), seen)
	case reflect.Struct:
		for field := range t.Fields() {
			if field.IsExported() || field.Anonymous {
				c.isSpecial = c.isSpecial || strings.Contains(field.Tag.Get("json"), ",string")
				c.add(field.Type, seen)
			}
		}
	}
}

// isPlainValue reports whether goccy/go-json may encode value.
func isPlainValue(value any, depth int) bool {
	switch v := value.(type) {
	case nil, bool, int, float64, string:
		return true
	case []any:
		return depth < maxPlainDepth && !slices.ContainsFunc(v, func(e any) bool { return !isPlainValue(e, depth+1) })
	case map[string]any:
		for _, element := range v {
			if depth >= maxPlainDepth || !isPlainValue(element, depth+1) {
				return false
			}
		}
		return true
	}
	return classOf(reflect.TypeOf(value)) == typeClass{}
}

// marshalJSON is like json.Marshal.
func marshalJSON(value any) ([]byte, error) {
	if isPlainValue(value, 0) {
		if text, err := fastjson.Marshal(value); err == nil {
			return text, nil
		}
	}
	return json.Marshal(value)
}

// marshalListOfOne returns the JSON array that holds only a plain value, or false.
func marshalListOfOne(value any) ([]byte, bool) {
	if !isPlainValue(value, 0) {
		return nil, false
	}
	text, err := fastjson.MarshalOf([1]any{value})
	return text, err == nil
}

// unmarshalJSON is like json.Unmarshal.
func unmarshalJSON(text []byte, target any) error {
	if unmarshalPlain(text, target) {
		return nil
	}
	return json.Unmarshal(text, target)
}

// unmarshalPlain decodes text into a variable of a plain type, and does not retain it. If it
// returns false, the variable is unchanged.
func unmarshalPlain(text []byte, target any) bool {
	pointer := reflect.ValueOf(target)
	if pointer.Kind() != reflect.Pointer || pointer.IsNil() {
		return false
	}

	// A failed attempt can be undone only if the variable was zero.
	variable := pointer.Elem()
	if classOf(variable.Type()).isSpecial || !variable.IsZero() {
		return false
	}

	if fastjson.Unmarshal(text, target) != nil {
		variable.SetZero()
		return false
	}
	return true
}

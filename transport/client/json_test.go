package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

var jsonSeeds = flag.Uint64("json-seeds", 1500, "the number of seeds of TestRandomTypesConvertLikeEncodingJSON")

// The following types have the features that reflect cannot build.
type (
	Inner struct {
		A int
		B string `json:"b,omitempty"`
	}
	unexported struct{ C, A float32 }
	embedding  struct {
		Inner
		unexported
		B      bool `json:"b"`
		hidden int  //lint:ignore U1000 the conversion must skip it
	}
	embeddingPointer struct {
		*Inner
		K *embeddingPointer `json:",omitempty"`
	}
	embeddingMethod struct {
		time.Time
		A int
	}
	pointerMethod struct{ A int8 }
	namedBytes    []byte
	namedText     string
	textKey       uint8
)

func (p *pointerMethod) MarshalJSON() ([]byte, error) {
	if p.A < -100 {
		return nil, errors.New("too small")
	}
	return fmt.Appendf(nil, `{ "<" : [ %d ] }`, p.A), nil
}

func (k textKey) MarshalText() ([]byte, error) { return []byte{'a' + byte(k%4), byte(k)}, nil }

func (k *textKey) UnmarshalText(text []byte) error {
	*k = textKey(len(text))
	return nil
}

func typesOf(values ...any) (types []reflect.Type) {
	for _, v := range values {
		types = append(types, reflect.TypeOf(v))
	}
	return types
}

var (
	leafTypes = append(typesOf(
		true, 0, int8(0), int16(0), int32(0), int64(0), uint(0), uint8(0), uint16(0), uint32(0), uint64(0), uintptr(0),
		float32(0), 0.0, "", []byte{}, Bytes{}, namedBytes{}, namedText(""), json.Number(""), json.RawMessage{},
		time.Time{}, time.Second, big.Int{}, netip.Addr{}, upperText(""), retainedJSON{}, textKey(0), Keywords{},
		embedding{}, embeddingPointer{}, embeddingMethod{}, pointerMethod{}, struct{}{},
	), reflect.TypeFor[any](), reflect.TypeFor[any](), reflect.TypeFor[error]())
	keyTypes = typesOf("", "", namedText(""), 0, int8(0), uint64(0), textKey(0), upperText(""))

	fieldTags = []string{
		"", "", "", "a", "b", "k", "-", "-,", "é<", "a b", `x\"`, ",omitempty", "a,omitempty", ",omitzero", ",string",
		",string,omitempty",
	}
	sampleTexts = []string{
		"", "a", "A", "b", "B", "k", "\u212a", "1", "-1", "01", "1e2", "true", "null", "YQ==", "\x00YQ==", "é<", "\xff",
		"\"\\\b\f\n\x7f<&\u2028😀", "2026-01-02T03:04:05+01:00", "::1", strings.Repeat("long ", 20) + "\xed\xa0\x80",
	}
	sampleFloats = []float64{
		0, math.Copysign(0, -1), 1, 0.1, 1e-6, 1e-7, 1e20, 1e21, 1 << 53, 1<<24 + 1, math.MaxFloat32,
		math.SmallestNonzeroFloat64, math.NaN(),
	}
)

// jsonDice draws types, their values, and JSON texts.
type jsonDice struct{ *rand.Rand }

func pick[T any](d jsonDice, choices []T) T { return choices[d.IntN(len(choices))] }

func (d jsonDice) drawType(depth int) reflect.Type {
	if depth >= 3 {
		return d.drawLeafType()
	}

	switch d.IntN(5 + 3*depth) {
	case 0:
		return reflect.PointerTo(d.drawType(depth + 1))
	case 1:
		if d.IntN(3) == 0 {
			return reflect.ArrayOf(d.IntN(3), d.drawType(depth+1))
		}
		return reflect.SliceOf(d.drawType(depth + 1))
	case 2:
		return reflect.MapOf(pick(d, keyTypes), d.drawType(depth+1))
	case 3, 4:
		fields := make([]reflect.StructField, 1+d.IntN(4))
		for i := range fields {
			tag := reflect.StructTag(`json:"` + pick(d, fieldTags) + `"`)
			fields[i] = reflect.StructField{Name: "ABKC"[i : i+1], Type: d.drawType(depth + 1), Tag: tag}
		}
		return reflect.StructOf(fields)
	}
	return d.drawLeafType()
}

// drawLeafType prefers the plain types, because one special part leaves a whole value to
// encoding/json.
func (d jsonDice) drawLeafType() reflect.Type {
	t := pick(d, leafTypes)
	if classOf(t).isSpecial && d.IntN(4) > 0 {
		return d.drawLeafType()
	}
	return t
}

// fill sets v to a random value, or leaves it zero.
func (d jsonDice) fill(v reflect.Value, depth int) {
	if !v.CanSet() || depth > 5 || d.IntN(6) == 0 {
		return
	}
	filled := func(t reflect.Type) reflect.Value {
		element := reflect.New(t).Elem()
		d.fill(element, depth+1)
		return element
	}

	switch t := v.Type(); {
	case t == reflect.TypeFor[json.RawMessage]():
		v.SetBytes([]byte(pick(d, edgeValues[wamp.JSON])))
	case t == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(d.Int64N(1<<38), d.Int64N(1e9)).UTC()))
	case v.CanInt():
		v.SetInt(int64(d.Uint64()) >> d.IntN(64))
	case v.CanUint():
		v.SetUint(d.Uint64() >> d.IntN(64))
	case v.CanFloat():
		v.SetFloat(pick(d, []float64{pick(d, sampleFloats), d.NormFloat64(), math.Float64frombits(d.Uint64())}))
	case t.Kind() == reflect.Bool:
		v.SetBool(true)
	case t.Kind() == reflect.String:
		v.SetString(pick(d, sampleTexts))
	case t == reflect.TypeFor[any]():
		v.Set(filled(d.drawType(2)))
	case t.Kind() == reflect.Pointer:
		v.Set(filled(t.Elem()).Addr())
	case t.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(t))
		for range d.IntN(4) {
			v.SetMapIndex(filled(t.Key()), filled(t.Elem()))
		}
	case t.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			d.fill(field, depth+1)
		}
	case t.Kind() == reflect.Slice || t.Kind() == reflect.Array:
		if count := d.IntN(4); t.Kind() == reflect.Slice {
			v.Set(reflect.MakeSlice(t, count, count))
		}
		for i := range v.Len() {
			d.fill(v.Index(i), depth+1)
		}
	}
}

// mutate replaces one token of a JSON text with an edge value or with another string.
func (d jsonDice) mutate(text []byte) []byte {
	start := d.IntN(len(text))
	start = bytes.LastIndexAny(text[:start], "[{,:") + 1
	end := len(text)
	if length := bytes.IndexAny(text[start:], "]},:"); length >= 0 {
		end = start + length
	}

	token := pick(d, edgeValues[wamp.JSON])
	if d.IntN(2) == 0 {
		quoted, _ := json.Marshal(pick(d, sampleTexts))
		token = string(quoted)
	}
	return fmt.Appendf(nil, "%s%s%s", text[:start], token, text[end:])
}

func checkMarshal(t *testing.T, value any) []byte {
	t.Helper()
	got, gotErr := marshalJSON(value)
	want, wantErr := json.Marshal(value)

	if fmt.Sprintf("%T %[1]v", gotErr) != fmt.Sprintf("%T %[1]v", wantErr) {
		t.Errorf("encoding %#v returned the error %v, want %v", value, gotErr, wantErr)
	} else if !bytes.Equal(got, want) {
		t.Errorf("encoding %#v gave %s, want %s", value, got, want)
	}
	return want
}

// checkUnmarshal decodes text into two equal targets.
func checkUnmarshal(t *testing.T, text []byte, got, want any) {
	t.Helper()
	gotErr := unmarshalJSON(bytes.Clone(text), got)
	wantErr := json.Unmarshal(bytes.Clone(text), want)

	// A value must not share memory with a later conversion.
	unmarshalJSON([]byte(`"`+strings.Repeat("?", len(text))+`"`), new(string))

	gotText, _ := json.Marshal(got) // unlike DeepEqual, JSON distinguishes -0 from 0
	wantText, _ := json.Marshal(want)
	if fmt.Sprintf("%T %[1]v", gotErr) != fmt.Sprintf("%T %[1]v", wantErr) {
		t.Errorf("decoding %.200q into %T returned the error %v, want %v", text, got, gotErr, wantErr)
	} else if !bytes.Equal(gotText, wantText) || !reflect.DeepEqual(got, want) {
		t.Errorf("decoding %.200q into %T gave %.200q, want %.200q", text, got, gotText, wantText)
	}
}

// checkRandomType converts values of the seed's type, and decodes the given text into it.
func checkRandomType(t *testing.T, seed uint64, text []byte) {
	t.Helper()
	d := jsonDice{rand.New(rand.NewPCG(seed, 0))}
	valueType := d.drawType(0)
	decode := func(text []byte) {
		checkUnmarshal(t, text, reflect.New(valueType).Interface(), reflect.New(valueType).Interface())
	}
	decode(text)

	for range 4 {
		value := reflect.New(valueType)
		d.fill(value.Elem(), 0)
		list := checkMarshal(t, []any{value.Interface()})
		if got, ok := marshalListOfOne(value.Interface()); ok && !bytes.Equal(got, list) {
			t.Errorf("encoding only %#v gave %s, want %s", value.Elem(), got, list)
		}
		checkMarshal(t, map[string]any{"k": value.Elem().Interface()})

		if text := checkMarshal(t, value.Elem().Interface()); text != nil {
			decode(text)
			for range 4 {
				decode(d.mutate(text))
			}
		}
	}
}

func TestRandomTypesConvertLikeEncodingJSON(t *testing.T) {
	for seed := range *jsonSeeds {
		checkRandomType(t, seed, []byte(`{"A":1,"a":null,"k":{"b":[1]},"K":{"c":2}}`))
	}
}

func TestEdgeValuesDecodeLikeEncodingJSON(t *testing.T) {
	for _, text := range edgeValues[wamp.JSON] {
		want := newTargets()
		for i, got := range newTargets() {
			checkUnmarshal(t, []byte(text), got, want[i])
		}
		for _, leaf := range leafTypes {
			checkUnmarshal(t, []byte(text), reflect.New(leaf).Interface(), reflect.New(leaf).Interface())
		}
	}
}

func FuzzConvertLikeEncodingJSON(f *testing.F) {
	for seed, text := range edgeValues[wamp.JSON] {
		f.Add(uint64(seed), []byte(text))
	}
	f.Fuzz(checkRandomType)
}

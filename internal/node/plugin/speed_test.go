//go:build !slim

package plugin

import (
	"bytes"
	"os"
	"testing"

	"kleeblatt/internal/session/hook"
)

// sumPayload adds up the bytes of the payload and passes the message. Variables: 1 the address, 2
// the remaining bytes, 3 the sum.
var sumPayload = code(
	num(bufferAt), 0x28, 2, messageHeaderBytes-8, opLocalSet, 1,
	num(bufferAt), 0x28, 2, messageHeaderBytes-4, opLocalSet, 2,
	opLoop, emptyBlockType,
	opLocalGet, 3, opLocalGet, 1, 0x31, 0, 0, 0x7c, opLocalSet, 3, // i64.load8_u, i64.add
	opLocalGet, 1, num(1), opI32Add, opLocalSet, 1,
	opLocalGet, 2, num(1), opI32Sub, opLocalTee, 2, opBrIf, 0, opEnd,
	opLocalGet, 3, num64(1<<40), 0x56, 0xad, // i64.gt_u, i64.extend_i32_u
)

var bytes128 = &hook.Message{
	Kind: hook.Publish, Session: 1, Realm: "realm1", AuthID: "anna", Role: "user", URI: []byte("com.example.topic"),
	Payload: bytes.Repeat([]byte{1}, 128),
}

func TestNoAllocation(t *testing.T) {
	i, _ := load(t, hookModule(sumPayload).bytes(), "")
	if n := testing.AllocsPerRun(100, func() {
		if v := i.Evaluate(bytes128); v.Action != hook.Pass || v.Failed {
			t.Errorf("the message got the verdict %+v, want it to pass", v)
		}
	}); n > 0 {
		t.Errorf("%v allocations a message", n)
	}
}

func BenchmarkRead128Bytes(b *testing.B) {
	i, _ := load(b, hookModule(sumPayload).bytes(), "")
	b.ReportAllocs()
	for b.Loop() {
		i.Evaluate(bytes128)
	}
}

func BenchmarkPass(b *testing.B) {
	i, _ := load(b, hookModule(num64(0)).bytes(), "")
	b.ReportAllocs()
	for b.Loop() {
		i.Evaluate(bytes128)
	}
}

// order is a message that the schema of docs/build/plugins.md accepts.
var order = &hook.Message{
	Kind: hook.Call, Session: 1, Realm: "realm1", AuthID: "anna", Role: "user", URI: []byte("com.example.order"),
	Payload: appendMsgPack([]byte{0x90}, map[string]any{"item": "tea", "price": 2.5, "tags": []any{"gift", "fast"}}),
}

const schemaSettings = `{"com.example.order": {"kwargs": {"type": "object", "required": ["item", "price"], "additionalProperties": false, "properties": {
		"item": {"type": "string", "maxLength": 10}, "price": {"type": "number", "minimum": 0}, "tags": {"type": "array", "items": {"enum": ["gift", "fast"]}}}}}}`

func BenchmarkSchema(b *testing.B) {
	module, err := os.ReadFile("examples/schema/schema.wasm")
	if err != nil {
		b.Fatal(err)
	}
	i, _ := load(b, module, schemaSettings)
	b.ReportAllocs()
	for b.Loop() {
		if v := i.Evaluate(order); v.Action != hook.Pass {
			b.Fatalf("a valid order got the verdict %+v, want it to pass", v)
		}
	}
	b.ReportMetric(float64(i.stepsTaken()), "steps")
}

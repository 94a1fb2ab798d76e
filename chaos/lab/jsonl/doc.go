// Package jsonl reads the raw results of the benchmarks: files of JSON lines, which may be
// compressed.
package jsonl

// Package plugin runs plugins: WebAssembly modules that evaluate messages before the router acts on
// them. docs/build/plugins.md explains how to write one.
//
//	description.go   a plugin's description and counters
//	plugin.go        Plugin: a compiled module, and its state after it has read its settings
//	instance.go      Instance: one worker's copy of a plugin; the encoding of messages and verdicts
//	engine.go        makes compiled and interpreted code behave the same
//	host.go          the functions that plugins import
//	module.go        parses and validates a module
//	meter.go         rewrites a module so that it counts its steps
//	testfile.go      runs a plugin against a YAML test file
//	plugin_slim.go   stubs for the slim build, which does not support plugins
//
// All workers may use a Plugin concurrently. An Instance belongs to one worker.
package plugin

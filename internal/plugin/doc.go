// Package plugin runs the plugins that operators bring: WebAssembly modules that judge messages before the router acts on them. docs/writing-plugins.md
// says how to write one.
//
//	description.go   what a plugin tells of itself and counts
//	plugin.go        Plugin: a module, compiled, in the state after it has read its settings
//	instance.go      Instance: what one worker calls; messages and verdicts as bytes
//	engine.go        what keeps compiled and interpreted code equivalent
//	host.go          the functions that plugins import
//	module.go        reads the file; meter.go writes it anew, with the counting of steps in it
//	plugin_slim.go   the slim build has none of it, and says so
//
// A Plugin may be used by all workers at once. An Instance belongs to one worker.
package plugin

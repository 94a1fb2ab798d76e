// Package sse holds the rules of server-sent events that the HTTP bridge, the transport's refusals
// and the admin port share. They go beyond the HTML standard, because libraries read a stream in
// different ways:
//
// This package is not a public API, so its names can change in any release.
//
//   - Some end a line at every Unicode line break, so an Escaper removes those from users' text.
//   - Some report every blank line as an event, so retry and id are always part of a real event.
//   - Some forget their id at the start of a response, so the first event repeats it.
//   - Some send their id in the query.
package sse

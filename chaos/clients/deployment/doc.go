// Package deployment plays the random runs that need root. An application with every kind of
// participant uses the output of kleeblatt init, while the machines fail. Package clientcheck
// judges what the participants see, and counts what the faults cost them.
//
//	                 ┌─ pages, services, scripts ─────────────┐    ┌─ n1 ─┐
//	seed ─▶ room ─▶  ├─ pages, backends, EventSource ─ nginx ─┼────┼─ n2 ─┼─ the site's programs
//	          │      └─ autobahn-js ──────────────── sidecar ─┘    └─ n3 ─┘
//	          ▼                 adapters                       a namespace for each machine
//	     clientcheck ─▶ problems, outcomes ─▶ comparison with a release
//
// Twelve consecutive seeds are a batch. They share a stage (stage.go), which is a cluster of three
// or five nodes and the adapters, and one scene of faults (scenes.go). A batch has a process and
// namespaces of its own, so nothing outlasts it and no packet leaves it.
//
// Each seed is a room with its own topics and checker. Its cast (cast.go) is:
//
//   - a publisher of news and of a retained value, and an HTTP backend that publishes news, with a
//     backend library or with bare requests;
//   - pages with all URLs and behind nginx, a follower of the value, and pages that only stay
//     connected;
//   - an EventSource, and autobahn-js, directly and behind the sidecar;
//   - a page and an EventSource that open just after the first fault;
//   - a service that is replaced during the scene, its caller, and a script that connects for each
//     call;
//   - in some rooms, a page and a publisher at the site.
//
// The first room also has the scene's extras (extras.go), such as 2,000 devices. Pages log in with
// tokens from the runner, which counts the requests. The only change to the files of init is a role
// with deny rules, in one scene, whose nodes also get zones.
//
// # Guests
//
// The adapters named guests wrap the participants that are not kleeblatt's clients. They know the
// commands connect, publish and subscribe. Further fields of connect select the participant:
//
//   - backend is "library" or "bare", and password is the backend's.
//   - eventsource selects an EventSource, and otherwise the subscriber is autobahn-js. Both log in
//     with token, and report each end of a session as the event lost, with a uri.
//   - With sidecar, autobahn-js reports a new subscription after such an end as the gap events_lost.
//
// # Comparison
//
// A rule cannot say how late or how often something may happen, but the last release can. A
// [Series] with a baseline plays each batch with both builds' nodes, files of init, clients and
// backend libraries. It sums each measure for each kind of participant and scene (compare.go).
//
// A sum that is clearly worse fails, unless intended.go lists it. Timing differs between runs, so
// the series first plays that scene's batches up to twice more, and the difference must recur each
// time. A rule that the tested build breaks fails at once, also in those repetitions.
package deployment

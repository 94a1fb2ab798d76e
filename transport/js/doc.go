// Package js embeds the JavaScript client for browsers and Node.js. Every node serves it on its client ports, so a web page
// can import it directly:
//
//	import {connect} from "http://HOST:PORT/kleeblatt.js"
//
// kleeblatt.js is the client, a single module without dependencies. kleeblatt.d.ts has its types, and package.json makes the
// folder an npm package. The guide is docs/javascript.md. The tests that run the client against real nodes are in
// cmd/kleeblatt.
//
// The files are immutable and safe for concurrent use. The package imports no other package of this module.
package js

// Package js embeds the JavaScript client for browsers and Node.js. Every node serves it on its
// client ports, so a web page can import it directly:
//
//	import {connect} from "http://HOST:PORT/kleeblatt.js"
//
// The source is in src, and go generate bundles it into kleeblatt.js, kleeblatt-outbox.js and
// kleeblatt-sync.js, each a single module without dependencies, and into their CommonJS copies. The
// .d.ts files have the public types and are written by hand, and the .d.cts files are generated
// from them. package.json makes the folder an npm package. kleeblatt-react.js and
// kleeblatt-server.js are only in that package, and import the client.
// The guide is docs/clients/javascript.md. npm test runs the tests in the folder test against real
// nodes.
//
// Only [ServeHTTP] is a public Go API. The other names can change in any release.
//
// The files are immutable and safe for concurrent use. The package imports no other package of this
// module.
package js

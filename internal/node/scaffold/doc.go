// Package scaffold writes the production set-up of kleeblatt init: a shared configuration and one for each node, fresh
// secrets, data directories and an nginx configuration. docs/start/production.md describes the result.
//
//	Options ─▶ New ─▶ Setup{Nodes, Files} ─▶ File.Create
//
// The files kleeblatt.yaml and nginx.conf in this directory are the templates. The latter is also the example of
// docs/operate/reverse-proxies.md, which the tests in internal/testing/e2e/proxies run in front of real nodes.
package scaffold

// Package scaffold writes the production set-up of kleeblatt init: a shared configuration and one
// for each node, fresh secrets, data directories and an nginx configuration.
// docs/start/production.md describes the result. The set-up for containers has the same logins,
// rules and proxy, with a Compose file and a Deployment from the directory containers.
//
// NewFromCrossbar takes the logins, rules and listeners from an imported configuration instead.
//
//	Options ─▶ New, NewForContainers or NewFromCrossbar ─▶ Setup{Nodes, Files} ─▶ Setup.Write
//
// The files kleeblatt.yaml and nginx.conf in this directory are the templates. The latter is also
// docs/examples/proxies/nginx.conf, which the tests in internal/testing/e2e/proxies
// run in front of real nodes.
package scaffold

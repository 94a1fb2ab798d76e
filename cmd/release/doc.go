// Release builds the files that users install, with internal/release. "make image" and
// "make release" run it in the root of the source tree.
//
// This directory also holds the static files of a release: the systemd unit, the Debian package's
// configuration and scripts, the Kubernetes manifests, the Prometheus alert rules and the Grafana
// dashboard. Its tests check them against each other and against the node.
package main

// Package release makes what users install. README.md beside it is their page for the first day. make release
// also takes the files beside it: the unit for systemd, the configuration and the scripts of the Debian package,
// the manifest for Kubernetes, and what Prometheus and Grafana need.
//
// Bundle packs a binary for people, with the files that go with it, and Licences gathers the texts of all parts
// that are linked in.
//
// Write makes an OCI image archive, without a container engine: a layer with the static binary and the
// configuration of a node that listens on all addresses, nothing else.
//
//	binary (its ELF head says for which processor) ─▶ layer ─▶ config ─▶ manifest ─▶ [index of several] ─▶ tar
//
// The archive is the image layout of the OCI image specification 1.1, in a tar file. All times are one, all
// owners and orders fixed: the same binary gives the same bytes. It also holds the manifest.json
// that docker load needs unless it uses the containerd image store.
//
// There are no certificates of authorities in it, as a node asks nobody over TLS; the tools take --ca FILE.
//
// No state: each is a function of its arguments, but for Licences, which asks go where the modules are. Read is
// the way back of Write, and checks the layout, but not manifest.json.
package release

// Package release builds the files that users install. docs/start/installation.md describes them.
// cmd/release runs [ImageCommand] and [BundleCommand], and holds the static files of a release.
//
// [Bundle] packs a binary and its accompanying files into an archive. [Manual] collects the manual,
// and [Licences] the licences of all linked modules. [ClientPackages] packs the clients, and
// [ServerPackages] a binary for pip and npm.
//
// [WriteWithLicences] builds an OCI image archive without a container engine. The image has one
// layer, with the static binary, its licences and a configuration that listens on all addresses.
//
//	binary (its ELF header gives the architecture) ─▶ layer ─▶ config ─▶ manifest ─▶ [multi-platform index] ─▶ tar
//
// The archive is a tar file in the image layout of the OCI image specification 1.1. Timestamps,
// owners and file order are fixed, so the same binary always gives the same bytes. The archive also
// holds the manifest.json that docker load needs unless it uses the containerd image store. [Read]
// parses and validates an archive, except for manifest.json.
//
// The image contains no CA certificates, because the binary has built-in root certificates. The
// command-line tools also accept --ca FILE.
//
// The package has no state. Only the commands read and write files, and Licences runs go to locate
// modules.
package release

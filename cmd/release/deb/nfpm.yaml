# The Debian package, for nfpm; make release sets ARCH, DEB_ARCH and VERSION.
name: kleeblatt
arch: ${DEB_ARCH}
version: ${VERSION}
section: net
maintainer: The kleeblatt authors
description: |-
  clustered WAMP router for publish/subscribe and RPC
  Routes events and remote procedure calls over WebSocket and RawSocket.
  The cluster needs no leader, quorum or database.
license: MIT AND Apache-2.0 AND BSD-3-Clause AND MPL-2.0
depends: [passwd]
scripts:
  postinstall: cmd/release/deb/postinst
  preremove: cmd/release/deb/prerm
  postremove: cmd/release/deb/postrm
contents:
  - {src: "bin/linux-${ARCH}/kleeblatt", dst: /usr/bin/kleeblatt, expand: true, file_info: {mode: 0755}}
  - {src: cmd/release/kleeblatt.service, dst: /usr/lib/systemd/system/kleeblatt.service, file_info: {mode: 0644}}
  - {src: cmd/release/default.yaml, dst: /etc/kleeblatt/node.yaml, type: config, file_info: {mode: 0644}}
  - {src: bin/share/kleeblatt.bash, dst: /usr/share/bash-completion/completions/kleeblatt, file_info: {mode: 0644}}
  - {src: bin/share/_kleeblatt, dst: /usr/share/zsh/vendor-completions/_kleeblatt, file_info: {mode: 0644}}
  - {src: bin/share/kleeblatt.fish, dst: /usr/share/fish/vendor_completions.d/kleeblatt.fish, file_info: {mode: 0644}}
  - {src: bin/share/kleeblatt.1.gz, dst: /usr/share/man/man1/kleeblatt.1.gz, file_info: {mode: 0644}}
  - {src: bin/share/LICENSES, dst: /usr/share/doc/kleeblatt/copyright, file_info: {mode: 0644}}
  - {src: bin/share/docs, dst: /usr/share/doc/kleeblatt, type: tree}

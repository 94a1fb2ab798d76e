// Package pemfile reads the blocks of all PEM files: certificates, private keys and the keys of
// token issuers.
//
// pem.Decode silently skips a block that it cannot read, so a bundle would lose a certificate. Here
// every block is either returned or reported.
package pemfile

// Site writes the manual to a folder as releases ship it, so that no link leaves the folder.
//
//	go run .ci/site/*.go FOLDER
//
// It is the first step of .ci/site/run, which builds the static site.
package main

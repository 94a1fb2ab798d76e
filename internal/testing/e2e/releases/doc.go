// Package releases tests the two promises of docs/operate/rolling-restarts.md. This version must
// open the stored data of every release, but shares a cluster only with the last one.
//
// The tests of mixed clusters build the last release from the git history. The data of every
// release is in testdata, as its binary wrote it in the same tests. After adding a release to
// package e2e, raise the link protocol, delete the previous position.zip, and record the release:
//
//	KLEEBLATT_PROCESSES=1 go test ./internal/testing/e2e/releases -record
//
// That writes only the missing files. Each is a zip archive with the data directory of every node,
// and with facts.json, which says what the test expects of them. Histories with the option disks
// expire after a year. Their tests then build the releases, until the same command renews the
// files.
package releases

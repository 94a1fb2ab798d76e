// Package releases tests the two promises of docs/operate/upgrading.md with the released versions,
// which it builds from the git history. This version must open the stored data of every release,
// but shares a cluster only with the last one.
package releases

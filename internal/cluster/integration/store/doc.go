// Package integration tests the packages of internal/store through their exported APIs, mostly on
// simulated nodes. It has no product code. A file's name begins with the package that it tests.
//
// The tests share a package for the reasons that internal/cluster/integration gives.
package integration

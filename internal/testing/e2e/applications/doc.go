// Package applications tests unchanged Buildbot and ocs from PyPI, on three nodes that are imported
// from a Crossbar configuration. Each fault is played with sidecars, which must lose nothing, and
// without them, which must lose something. That shows that the test can see a loss.
//
// The programs run in the network namespace of the nodes' bridge. They reach every node during a
// partition, and nothing outside the test.
//
// The tests take several minutes, so only the nightly workflow runs them. They install the
// dependency group "applications" of transport/python/pyproject.toml.
package applications

// Package testutil has the small helpers that the tests of several packages need.
package testutil

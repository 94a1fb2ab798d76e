// Package router has the names by which programs of version 0.1 use workers and tables. The code is in
// the packages worker (sessions and messages), tables (what all nodes know) and wire (what they tell each
// other); new code imports these. Package routertest, below this one, runs whole clusters of them in tests.
package router

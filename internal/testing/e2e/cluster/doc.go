// Package cluster tests routing between nodes, and how nodes join, drain and shut down.
package cluster

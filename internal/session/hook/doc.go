// Package hook defines the interface of message hooks, which evaluate a client's message before the
// router acts on it. A hook is a function of an embedding program or a plugin. The package has only
// types: internal/worker calls hooks, and internal/node/plugin and gossip/node implement
// them.
package hook

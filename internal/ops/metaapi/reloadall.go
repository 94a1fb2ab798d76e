package metaapi

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/route/wire"
)

const (
	// peerReloadTimeout is how long this node waits for a peer to reload its configuration. It is
	// shorter than the admin port's timeout, so that the operator still gets a response.
	peerReloadTimeout = 50 * time.Second
	// maxQueuedReloads is the most configuration reloads that may be running or waiting on one
	// node.
	maxQueuedReloads = 8
)

// ReloadAll makes every node read its own configuration, and then compares the settings that should
// be equal on all nodes. No secret is sent between nodes: only the names of settings, keyed
// checksums of their values, and error messages, which never quote secrets.
func (s *Service) ReloadAll(by admin.Actor, done func(admin.ClusterReload)) {
	var all admin.ClusterReload
	requestFromAllNodes(s, wire.RequestReload, by, peerReloadTimeout, func(node string, r admin.NodeReload) {
		r.Node = node
		all.Nodes = append(all.Nodes, r)
	}, func(missing []admin.MissingPeer) {
		for _, m := range missing {
			all.Nodes = append(all.Nodes, admin.NodeReload{
				Node:   m.Node,
				Result: admin.ReloadMissing,
				Error:  m.Reason + reloadAdviceByReason[m.Reason],
			})
		}
		slices.SortFunc(all.Nodes, func(a, b admin.NodeReload) int { return cmp.Compare(a.Node, b.Node) })
		all.OK = len(all.NotReloaded()) == 0

		s.cluster.GatherSettings(func(checksums map[string]map[string]uint64) {
			all.Differences = settingDifferences(checksums)
			done(all)
		})
	})
}

var reloadAdviceByReason = map[string]string{
	reasonUnreachable: ": reload it when it is back",
	reasonNoResponse:  ", so it may or may not have reloaded: check its log",
}

func (s *Service) serveReload(from string, by admin.Actor, respond func(admin.NodeReload)) {
	if s.pendingReloadCount == maxQueuedReloads {
		respond(admin.NodeReload{Result: admin.ReloadFailed, Error: "too many reloads are waiting: retry later"})
		return
	}

	s.pendingReloadCount++
	s.config.Reload(&admin.AuditEntry{Request: "reload", Origin: "node " + from, Actor: by},
		func(r admin.Reloaded, err error) {
			s.pendingReloadCount--
			if err != nil {
				respond(admin.NodeReload{Result: admin.ReloadFailed, Error: err.Error()})
			} else {
				respond(admin.NodeReload{Result: admin.ReloadDone, Reloaded: r})
			}
		})
}

// settingDifferences finds the settings whose values differ between nodes. For each such setting,
// it groups the nodes that have the same value. The checksums map is indexed by node name, and then
// by the setting's key.
func settingDifferences(checksums map[string]map[string]uint64) []admin.SettingDifference {
	nodesByKeyAndChecksum := map[string]map[uint64][]string{}
	for _, node := range slices.Sorted(maps.Keys(checksums)) {
		for key, checksum := range checksums[node] {
			if nodesByKeyAndChecksum[key] == nil {
				nodesByKeyAndChecksum[key] = map[uint64][]string{}
			}
			nodesByKeyAndChecksum[key][checksum] = append(nodesByKeyAndChecksum[key][checksum], node)
		}
	}

	all := []admin.SettingDifference{}
	for _, key := range slices.Sorted(maps.Keys(nodesByKeyAndChecksum)) {
		if len(nodesByKeyAndChecksum[key]) > 1 {
			groups := slices.SortedFunc(maps.Values(nodesByKeyAndChecksum[key]), func(a, b []string) int {
				return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(a[0], b[0]))
			})
			all = append(all, admin.SettingDifference{Key: key, Groups: groups})
		}
	}
	return all
}

package node

import (
	"slices"

	"kleeblatt/internal/node/config"
)

// hasDurableHistories reports whether a durable realm or template has a history.
func hasDurableHistories(cfg *config.Config) bool {
	return slices.ContainsFunc(cfg.Realms, func(r config.Realm) bool {
		return r.Durable && len(historiesOf(cfg, r.Name))+len(cfg.TopicHistoriesOf(r.Name)) > 0
	})
}

// OtherHistoryHolders implements admin.Backups.
func (b backupAdapter) OtherHistoryHolders() ([]string, error) {
	n := b.node
	if !n.hasDurableHistories.Load() {
		return nil, nil
	}

	return queryClusterLoop(n, func(done func([]string, error)) {
		missing := slices.Concat(n.cluster.MissingNodes(), n.cluster.Report().Histories.AbsentNodes)
		others := slices.Clone(missing)
		for p := range n.cluster.PeerInfos {
			if p.Routed() {
				others = append(others, p.Name)
			}
		}
		if len(others) == 1 && len(missing) == 0 { // each history has two copies, so either of two nodes holds all
			others = nil
		}

		slices.Sort(others)
		done(slices.Compact(others), nil)
	})
}

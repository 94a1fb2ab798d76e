package metaapi

import (
	"slices"

	"kleeblatt/internal/machine"
	"kleeblatt/internal/route"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/worker"
)

// explain answers kleeblatt.cluster.explain, once the workers have listed their subscribers.
func (s *Service) explain(q *route.Query, answer func(route.Response)) {
	ids, workers := s.explainer().Subscriptions(q)
	holders := make([][]route.Holders, len(s.executors))
	join := machine.NewJoin(func() { answer(s.explainer().Explain(q, slices.Concat(holders...))) })
	for i, e := range s.executors {
		switch {
		case !workers.Has(i):
		case i == 0:
			holders[i] = e.Worker().AppendHolders(nil, ids)
		default:
			join.Add()
			e.Later(func() {
				list := e.Worker().AppendHolders(nil, ids)
				s.executors[0].Later(func() {
					holders[i] = list
					join.Done()
				})
			})
		}
	}
	join.Done()
}

func (s *Service) explainer() *tables.Explainer {
	bySlot := map[route.NodeSlot]tables.NodeInfo{0: {Name: s.config.Name, State: "self"}}
	x := &tables.Explainer{IsBuiltin: worker.IsBuiltin, Realms: s.config.Realms, Directory: s.directory, Node: func(slot route.NodeSlot) tables.NodeInfo {
		if info, known := bySlot[slot]; known {
			return info
		}
		return tables.NodeInfo{State: "unknown"}
	}}
	for p := range s.cluster.Peers {
		bySlot[p.Slot] = tables.NodeInfo{Name: p.Name, State: p.StateName(), Link: p.Link}
		x.Nodes = append(x.Nodes, bySlot[p.Slot])
	}
	return x
}

package report

import "cmp"

// paperRouters are the routers of the paper.
var paperRouters = [3]string{"Autobahnkreuz", "Emitter", "Crossbar"}

// paperRows are the five scenarios of the paper about Autobahnkreuz. The published figures are from
// its draft of June 2019 and the raw files beside it, measured on other hardware. A figure that is
// not comparable is empty.
var paperRows = []struct {
	item
	published [len(paperRouters)]string
}{
	{
		item{label: "L1: successful connections while nodes are killed", id: "L1", figure: "connect ok"},
		[...]string{"1.22", "100", "88.4"},
	},
	{item: item{label: "L2: the shipped binary", id: "L2", figure: "binary"}},
	{
		item{label: "L2: uncompressed image of the slim build", id: "L2", figure: "slim image, uncompressed"},
		[...]string{"9.04", "35.3", "483"},
	},
	{
		item{
			label:  "L3: memory of all nodes, here the sum of their RSS",
			id:     "L3",
			figure: "resident, all nodes, median",
		}, [...]string{"3.27", "37.7", "110"},
	},
	{
		item: item{
			label:  "L3: the sum of their PSS, which counts shared pages once",
			id:     "L3",
			figure: "proportional, all nodes, median",
		},
	},
	{
		item{
			label:  "L4: time for a client to send a publication",
			id:     "L4",
			figure: "milliseconds per publication, sent",
		}, [...]string{"0.03", "0.13", "0.07"},
	},
	{
		item: item{
			label:  "L4: time until it is acknowledged",
			id:     "L4",
			figure: "milliseconds per publication, acknowledged",
		},
	},
	{
		item: item{
			label:  "L5: events per CPU second, 1 node, 2 subscribers",
			id:     "L5",
			figure: "events per CPU second",
			nodes:  1,
		},
	},
	{
		item: item{
			label:  "L5: events per CPU second, 5 nodes, 10 subscribers",
			id:     "L5",
			figure: "events per CPU second",
			nodes:  5,
		},
	},
}

// paper returns a sheet with the figures measured here, followed by the
// published ones.
func (b *Book) paper() *Sheet {
	var items []item
	var published [][len(paperRouters)]string
	for _, r := range paperRows {
		if len(b.cells(r.item)) > 0 {
			items = append(items, r.item)
			published = append(published, r.published)
		}
	}
	s := b.sheet("scenario", items)
	for i, router := range paperRouters {
		s.Head = append(s.Head, router+" (2019)")
		for j := range s.Rows {
			s.Rows[j] = append(s.Rows[j], cmp.Or(published[j][i], absent))
		}
	}
	return s
}

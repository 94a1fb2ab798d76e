package report

import "cmp"

var paperScenarios = []string{"paper-availability", "paper-size", "paper-memory", "paper-latency", "paper-scaling"}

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
		item{
			label:    "successful connections while nodes are killed",
			scenario: "paper-availability",
			figure:   "connect ok",
		},
		[...]string{"1.22", "100", "88.4"},
	},
	{item: item{label: "the shipped binary", scenario: "paper-size", figure: "binary"}},
	{
		item{label: "uncompressed image of the slim build", scenario: "paper-size", figure: "slim image, uncompressed"},
		[...]string{"9.04", "35.3", "483"},
	},
	{
		item{
			label:    "memory of all nodes, here the sum of their RSS",
			scenario: "paper-memory",
			figure:   "resident, all nodes, median",
		}, [...]string{"3.27", "37.7", "110"},
	},
	{
		item: item{
			label:    "the sum of their PSS, which counts shared pages once",
			scenario: "paper-memory",
			figure:   "proportional, all nodes, median",
		},
	},
	{
		item{
			label:    "time for a client to send a publication",
			scenario: "paper-latency",
			figure:   "milliseconds per publication, sent",
		}, [...]string{"0.03", "0.13", "0.07"},
	},
	{
		item: item{
			label:    "time until it is acknowledged",
			scenario: "paper-latency",
			figure:   "milliseconds per publication, acknowledged",
		},
	},
	{
		item: item{
			label:    "events per CPU second, 1 node, 2 subscribers",
			scenario: "paper-scaling",
			figure:   "events per CPU second",
			nodes:    1,
		},
	},
	{
		item: item{
			label:    "events per CPU second, 5 nodes, 10 subscribers",
			scenario: "paper-scaling",
			figure:   "events per CPU second",
			nodes:    5,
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
	s := b.sheet("figure", items)
	for i, router := range paperRouters {
		s.Head = append(s.Head, router+" (2019)")
		for j := range s.Rows {
			s.Rows[j] = append(s.Rows[j], cmp.Or(published[j][i], absent))
		}
	}
	return s
}

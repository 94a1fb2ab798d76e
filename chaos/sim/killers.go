package sim

// killers are the runs that found the planted bugs, by what those bugs break. The search begins with them. What a
// run finds changes with the source; if it finds nothing any more, others follow. Written by kleeblatt-chaos sim
// --mutants --refresh.
var killers = map[string]game{
	"a clear leaves no tombstone":                                        {1, false, false},
	"a publisher's previous node is not awaited":                         {5, true, false},
	"a retained event comes again as a live one":                         {19, false, false},
	"an expired event leaves no tombstone":                               {12, false, false},
	"callees are not told that the caller has gone":                      {5, false, false},
	"callees are not told that time is up":                               {2, false, false},
	"calls of a node that is lost go on":                                 {15, false, false},
	"events are lost in an outage that fits the window":                  {21, false, false},
	"kept events are given the latest first":                             {1, false, false},
	"kept events are given to who has not subscribed":                    {1, true, false},
	"kept events have other ids than live ones":                          {1, false, false},
	"presence: members are not restored when a partition heals":          {5, false, false},
	"retained events of nodes that are gone are carried by nobody":       {86, false, false},
	"testaments of sessions that died with their node are not published": {25, false, false},
	"the debt of a crashed node is ignored":                              {27, false, false},
	"the sessions of a dead node are never said to have left":            {14, false, false},
	"topics are kept for ever":                                           {3, true, false},
	"topics are kept that nobody wants to be kept":                       {1, false, false},
	"what a delta overlaps is applied twice":                             {2, false, false},
	"who is to stand by is revoked":                                      {5, false, false},
	"who loses a conflict is not told":                                   {2, false, false},
}

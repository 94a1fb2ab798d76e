package sim

// killers are the runs that found the planted bugs, by what those bugs break. The search begins with them. What a
// run finds changes with the source; if it finds nothing any more, others follow. Written by kleeblatt-chaos sim
// --mutants --refresh.
var killers = map[string]game{
	"a clear leaves no tombstone":                                        {1, false, false},
	"a publisher's previous node is not awaited":                         {2, true, false},
	"callees are not told that the caller has gone":                      {5, false, false},
	"callees are not told that time is up":                               {2, true, false},
	"events are lost in an outage that fits the window":                  {21, false, false},
	"histories: PUBLISHED does not wait for a peer":                      {1, false, true},
	"histories: a forgotten node is released for good":                   {2, false, true},
	"histories: a log is copied to new keepers only":                     {78, false, true},
	"histories: a read fails when views differ":                          {1, false, true},
	"histories: a read trusts the reader's view":                         {37, false, true},
	"histories: clear succeeds in a partition":                           {2, false, true},
	"histories: eviction raises the floor":                               {2, false, true},
	"histories: expiry raises the floor":                                 {3, false, true},
	"histories: one silent node counts as dead":                          {1, false, true},
	"histories: only one crashed node is ever excused":                   {7, false, true},
	"histories: only stored events recognize retries":                    {1, false, true},
	"histories: the floor deletes nothing":                               {10, false, true},
	"kept events are given the latest first":                             {1, false, false},
	"kept events are given to who has not subscribed":                    {1, true, false},
	"kept events have other ids than live ones":                          {1, false, false},
	"presence: members are not restored when a partition heals":          {5, false, false},
	"testaments of sessions that died with their node are not published": {1, false, false},
	"the sessions of a dead node are never said to have left":            {12, false, false},
	"topics are kept that nobody wants to be kept":                       {1, false, false},
	"what a delta overlaps is applied twice":                             {5, false, false},
	"who is to stand by is revoked":                                      {5, false, false},
	"who loses a conflict is not told":                                   {3, true, false},
}

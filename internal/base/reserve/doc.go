// Package reserve implements the admission rule that all node-wide pools share, so that one user or
// tenant cannot exhaust a pool.
//
// The first three quarters of a pool are open to every request. The last quarter is the reserve. A
// request for it is admitted only if the requester holds little compared with the capacity that
// would remain free:
//
//	realm-only charge:   realm                  <= free
//	charge to a user:    realm/8 + user*weight  <= free, or realm*8 <= free
//
// Larger holders therefore stop earlier, and always leave capacity for smaller ones. Anonymous
// sessions, and state that outlives its session, are charged to the realm only. For a realm that
// was created from a template, the free capacity is reduced by 1/16 of the pool, because a client
// may be able to create any number of such realms.
//
// As a result, one user gets three quarters of a pool, and all users of a realm together get 8/9. A
// fixed pool is a third larger than its documented size, so that one user can have that size. Pools
// that evict instead of refusing take from the largest realm first.
//
// [Rule] is the rule alone, for pools that do their own accounting. [Pool] adds the accounting by
// [Owner]. Neither uses locks, so a pool that several goroutines share needs a mutex. [RoundRobin]
// serves the queued requests of realms or users round-robin.
package reserve

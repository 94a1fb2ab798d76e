package reserve

// The parts into which a pool is divided. Each constant is the denominator of a fraction, so 4
// means a quarter.
const (
	// reserveDivisor is the part of a pool that only realms and users that hold little of it may
	// use.
	reserveDivisor = 4
	// realmUsageDivisor weighs a realm's usage against the pool's free capacity. A user who takes
	// from the reserve (the pool's last quarter) must leave capacity equal to 1/8 of the realm's
	// usage free for other realms. If the realm's usage is at most 1/8 of the free capacity, any of
	// its users may take from the reserve.
	realmUsageDivisor = 8
	// templateReserveDivisor is the part of a pool that is closed to realms created from a
	// template.
	templateReserveDivisor = 16
)

// Values of Rule.UserWeight. Once a pool is three quarters full, a user may hold at most the free
// capacity divided by the weight.
const (
	// SlotPoolUserWeight is the user weight for pools of which one ordinary request takes a sizable
	// part, such as a small number of items, or a buffer for whole messages.
	SlotPoolUserWeight = 8
	// BytePoolUserWeight is for memory budgets, in which ordinary users hold a tiny fraction each.
	BytePoolUserWeight = 128
)

// Rule decides which requests a pool admits.
type Rule struct {
	Limit      int64 // the capacity including the reserve; 0 means no limit
	UserWeight int64 // SlotPoolUserWeight or BytePoolUserWeight
}

// Request is a request for a part of a pool.
type Request struct {
	Amount     int64
	Realm      int64 // the amount that the realm already holds, including the user's amount
	HeldByUser int64 // the amount that the user already holds; ignored with RealmOnly
	RealmOnly  bool  // the request is not charged to a user
	Templated  bool  // the realm was created from a template
}

// CapacityWithReserve returns the capacity that a pool needs so that size fits outside its reserve
// (the last quarter). A sole user can then take all of size.
func CapacityWithReserve(size int64) int64 {
	return size + size/(reserveDivisor-1)
}

// UnreservedCapacity returns the part of the pool that is open to every request.
func (r Rule) UnreservedCapacity() int64 {
	return r.Limit - r.Limit/reserveDivisor
}

// NeedsReserve reports whether adding amount to used would reach into the reserve (the pool's last
// quarter). If not, Admits accepts any request for that amount.
func (r Rule) NeedsReserve(used, amount int64) bool {
	return r.Limit > 0 && used+amount > r.UnreservedCapacity()
}

// Admits reports whether the pool accepts the request. used is the amount that all owners already
// hold.
func (r Rule) Admits(used int64, q Request) bool {
	if !r.NeedsReserve(used, q.Amount) {
		return true
	}

	free := r.Limit - used - q.Amount
	if q.Templated {
		free -= r.Limit / templateReserveDivisor
	}

	// The requested amount is counted as if it were already held, so that one large request cannot
	// take the whole reserve. One unit of it is not counted, so that a user who holds nothing can
	// get a single unit as long as one is free.
	amountBeyondFirstUnit := max(q.Amount-1, 0)
	if q.RealmOnly {
		return q.Realm+amountBeyondFirstUnit <= free
	}
	if (q.Realm+amountBeyondFirstUnit)*realmUsageDivisor <= free {
		return true
	}
	return q.Realm/realmUsageDivisor+(q.HeldByUser+amountBeyondFirstUnit)*r.UserWeight <= free
}

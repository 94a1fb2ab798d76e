package route

import "sync/atomic"

// UserKey identifies a user of a realm in UserCounts.
type UserKey uint64

// NewUserKey returns the key of a user. The secret prevents clients from choosing a name that
// collides with another.
func NewUserKey(secret []byte, realm, authID string) UserKey {
	h := fnvHash(fnvOffset, secret)
	h = fnvHash(h, realm)
	h = fnvHash(h, "\x00")
	h = fnvHash(h, authID)

	// The finalizer of SplitMix64 spreads the last bytes over all bits.
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return UserKey(h ^ h>>31)
}

const (
	fnvOffset = 14695981039346656037
	fnvPrime  = 1099511628211
)

func fnvHash[T string | []byte](h uint64, data T) uint64 {
	for i := range len(data) {
		h = (h ^ uint64(data[i])) * fnvPrime
	}
	return h
}

// userCountersPerRow is the number of counters in each row of the UserCounts sketch. Two users
// share both of their counters with a probability of one in a million.
const userCountersPerRow = 1024

// UserCounts estimates each user's share of a node-wide pool. It is a count-min sketch, so all
// workers share it without locks, and it takes no memory per user. Any goroutine may use it.
type UserCounts struct {
	totalAmount atomic.Int64
	counterRows [2][userCountersPerRow]atomic.Int64
}

// Add charges an amount to a user, or releases it if negative.
func (c *UserCounts) Add(user UserKey, amount int64) {
	c.totalAmount.Add(amount)
	first, second := c.counters(user)
	first.Add(amount)
	second.Add(amount)
}

// EstimatedAmount estimates the amount charged to a user. Users share counters, so it subtracts the
// average amount that the other users add to one counter.
func (c *UserCounts) EstimatedAmount(user UserKey) int64 {
	first, second := c.counters(user)
	held := min(first.Load(), second.Load())
	otherUsersTotal := c.totalAmount.Load() - held
	return max(held-otherUsersTotal/userCountersPerRow, 0)
}

func (c *UserCounts) counters(user UserKey) (first, second *atomic.Int64) {
	return &c.counterRows[0][user%userCountersPerRow], &c.counterRows[1][user>>32%userCountersPerRow]
}

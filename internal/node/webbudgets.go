//go:build !slim

package node

import "kleeblatt/internal/node/config"

// Each memory budget of the HTTP bridge is the process's memory limit divided by
// one of these numbers. The pool that enforces a budget has extra capacity of one third of that
// budget as a reserve.
const (
	httpMemoryDivisor   = 8
	loginMemoryDivisor  = 8
	streamMemoryDivisor = 4
)

// longPollMemoryPercent is the share of the memory limit for long polling transports. It lets a
// node with 1 GiB take more than 5,000.
const longPollMemoryPercent = 40

// These constants define the HTTP memory budgets for a process without a memory limit. In such a
// process, the bridge's event streams and the long polling transports have no memory budget, and
// only their number is limited.
const (
	// the base budget for requests and responses, to which budgetedRequestBodies × limits.body is
	// added
	defaultRequestBudgetBytes = 2 << 30
	budgetedRequestBodies     = 512       // allows 256 request bodies each for the bridge and for long polling
	defaultLoginBudgetBytes   = 256 << 20 // enough for about 10,000 requests that wait for a login
)

// webBudgets are the memory budgets of the HTTP bridge and long polling, in bytes. They exclude the
// extra capacity that each pool holds in reserve. 0 means no limit.
type webBudgets struct {
	// the budget for requests in flight, their results, and messages on their way to HTTP clients
	requestBytes int64
	loginBytes   int64 // the budget for requests that wait for a login
	// the budget for the HTTP bridge's event streams (GET /subscribe)
	streamBytes   int64
	longPollBytes int64
}

// newWebBudgets computes the HTTP memory budgets from the process's memory limit in bytes.
// memoryLimit is 0 if the process has no limit.
func newWebBudgets(l *config.Limits, memoryLimit int64) webBudgets {
	maxBodyBytes := int64(l.BodyBytes)
	if memoryLimit == 0 {
		return webBudgets{
			requestBytes: defaultRequestBudgetBytes + budgetedRequestBodies*maxBodyBytes,
			loginBytes:   defaultLoginBudgetBytes,
		}
	}
	return webBudgets{
		requestBytes: max(memoryLimit/httpMemoryDivisor, 2*maxBodyBytes), loginBytes: memoryLimit / loginMemoryDivisor,
		streamBytes: memoryLimit / streamMemoryDivisor, longPollBytes: memoryLimit / 100 * longPollMemoryPercent,
	}
}

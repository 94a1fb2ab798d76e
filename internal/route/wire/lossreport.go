package wire

// MaxLossReportIDs limits LossReport.Subscriptions.
const MaxLossReportIDs = 1 << 16

// LossReport notifies a node that the sender has discarded events for its subscribers.
type LossReport struct {
	// Nonce identifies the receiver's incarnation that the events were for.
	Nonce uint64
	// Subscriptions has the ids of the affected subscriptions. An empty list stands for all.
	Subscriptions []uint64
}

// AppendLossReport encodes the body of a RequestLostEvents.
func AppendLossReport(dst []byte, l LossReport) []byte {
	return AppendIDs(appendUint(dst, l.Nonce), l.Subscriptions)
}

// ParseLossReport decodes the body of a RequestLostEvents. It ignores further fields.
func ParseLossReport(body []byte) (l LossReport, err error) {
	r := Reader{Unread: body}
	l.Nonce = r.ReadUint(1<<64 - 1)
	l.Subscriptions = r.ReadIDs(nil, MaxLossReportIDs)
	return l, r.Err()
}

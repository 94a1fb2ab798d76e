package wire

// ConfirmationSerial numbers a worker's requests for confirmations from other workers. The worker
// checks by it whether all responses have arrived.
type ConfirmationSerial uint64

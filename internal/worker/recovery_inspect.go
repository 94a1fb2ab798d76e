package worker

import "kleeblatt/broker/eventstore"

// EventStore returns a worker's event store, which the simulator inspects between two loop
// iterations.
func (w *Worker) EventStore() *eventstore.Store { return w.eventRecovery.store }

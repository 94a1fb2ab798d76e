package worker

import "kleeblatt/broker/eventstore"

// EventStoreOf returns a worker's event store, which the simulator inspects between two loop
// iterations.
func EventStoreOf(w *Worker) *eventstore.Store { return w.eventRecovery.store }

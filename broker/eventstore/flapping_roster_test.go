package eventstore

import "testing"

// Two links that were stable fail one after the other during a stall, and reconnect without
// carrying anything. Acknowledgements must not wait for their next failures.
func TestFirstFailuresDuringAStallReleaseAcknowledgements(t *testing.T) {
	r := newZonedRoster(t)
	r.link(1, "")
	r.link(2, "")
	r.SetServing()

	r.OnReplicationStalled(60 * second)
	r.unlink(1)
	r.unlink(2)
	leasesEndAt := r.now - replicaReplacementDelay + statusLease
	r.link(1, "")
	r.link(2, "")

	r.Tick(leasesEndAt - 1)
	if r.isAcknowledged() {
		t.Error("the node acknowledges alone while a peer may rely on its replicas")
	}

	r.Tick(leasesEndAt)
	if !r.isAcknowledged() {
		t.Error("the node still waits for a replica after the leases have ended")
	}
}

//go:build !portable

package transport

import "testing"

func TestEstablishedClientOvertakesAReconnectStorm(t *testing.T) {
	w := newCrowd(t)
	established := w.connect(1, costlyMessage, 0)[0]
	w.connTable.findOpen(established.id).openedTick -= tickOf(newClientTime)

	w.now = Nanotime()
	storm := w.connect(400, costlyMessage, 12)
	w.awaitMessages(storm, 1)

	for range 20 {
		w.expectReadAtOnce(established, 1)
	}
	w.awaitAllMessages()
}

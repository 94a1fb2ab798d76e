package client

import (
	"fmt"
	"testing"
)

func TestRoomRejoinsWithTheOrderOfItsState(t *testing.T) {
	const router = `{"roles":{"broker":{"features":{"x_presence":true}},"dealer":{}}}`
	play(t, Config{}, router, func(s *scene, p *mockNode) {
		rejoin := func(order int) {
			p = p.crash(router)
			p.grant(p.expect(fmt.Sprintf(`[32,#,{…"x_order":%d},"room"]`, order)), 10)
		}
		var room *Room
		done := s.start(func() (err error) {
			room, err = s.c.JoinRoom(s.Context(), "room", Payload{}, nil)
			return err
		})
		p.grant(p.expect(`[32,#,{…"x_order":0},"room"]`), 10)
		p.send(`[36,10,1,{},[{"order":7}]]`)
		p.send(`[36,10,2,{},[{"members":[]}]]`)
		s.succeeds(done)
		rejoin(7)

		// Until the router has sent the new order, the earlier one does not belong to the new
		// state.
		done = s.start(func() error { return room.Update(s.Context(), Payload{}) })
		p.send(`[50,%d,{}]`, p.expect(`[48,…`))
		s.succeeds(done)
		rejoin(0)
	})
}

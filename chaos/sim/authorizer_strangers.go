package sim

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/cluster/strangers"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// boardRelay plays the lease in the PostgreSQL database of a boardApp, and its holder's polls. The
// lease passes between the nodes and strangers, which complete a removal without any node. The rule
// is that the removed user gets no event of that board which a later holder has published.
type boardRelay struct {
	app      *boardApp
	term     uint64
	holder   *process // nil while a stranger has the lease
	holderID string   // "" until the holder has begun its term
	beganAt  int64
	earlier  []strangers.Holder // with the times of the world
}

func (r *boardRelay) start(a *boardApp) {
	r.app = a
	a.repeat(3*time.Second, r.passLease)
	a.repeat(100*time.Millisecond, r.poll)
}

func (r *boardRelay) passLease() {
	a := r.app
	w := r.app.world

	r.term++
	r.holderID = ""
	r.beganAt = w.now
	r.holder = pickRandom(w.random, w.sites).process
	if w.withProbability(0.6) {
		return
	}

	// A stranger gets the lease instead, and removes a member.
	r.holder = nil
	r.recordWork(fmt.Sprint("stranger ", r.term))

	key := boardKey{pickRandom(w.random, boardUsers), a.randomBoard()}
	if access := a.access[key]; access.removal == nil {
		w.logf("a stranger removes %v in term %d", key, r.term)
		access.removal = &boardRemoval{boardKey: key, strangerTerm: r.term, exitsBefore: a.exitCount}
	}
}

func (r *boardRelay) recordWork(id string) {
	now := r.app.world.now
	h := strangers.Holder{Process: id, BeganAt: r.beganAt, WorkedAt: now, Stamp: uint64(now)}
	if i := slices.IndexFunc(r.earlier, func(x strangers.Holder) bool { return x.Process == id }); i >= 0 {
		h.BeganAt = r.earlier[i].BeganAt
		r.earlier = slices.Delete(r.earlier, i, i+1)
	}

	r.earlier = slices.Insert(r.earlier, 0, h)
}

func (r *boardRelay) poll() {
	p := r.holder
	term := r.term
	service := r.app.services[p]
	if service == nil || p.hasExited || p.isPaused || p.isShuttingDown {
		return
	}

	p.simNode.Later(0, func() {
		if r.term != term {
			return
		}

		mayPublish := r.continueTerm(p.simNode.Cluster().StrangerGuard())
		if mayPublish {
			r.recordWork(r.holderID)
			service.request(wamp.Publish, nil, `{},%q,[%[1]q,%d,%d]`, r.app.randomBoard(), r.app.world.now, term)
		}
	})
}

func (r *boardRelay) continueTerm(g *strangers.Guard) (mayPublish bool) {
	if r.holderID != g.Process() {
		r.holderID = g.Process()

		// The guard needs the times on the holder's own clock.
		earlier := slices.Clone(r.earlier)
		for i := range earlier {
			earlier[i].BeganAt -= r.holder.clockOrigin()
			earlier[i].WorkedAt -= r.holder.clockOrigin()
		}

		r.app.world.logf("%v begins term %d", r.holder, r.term)
		g.BeginTerm(boardRealm, r.holderID, earlier)
	}

	return g.ContinueTerm().MayPublish
}

// mayEnd reports whether a GOODBYE is that for a page whose grants the authorizer has not confirmed
// after a change of the holder.
func (r *boardRelay) mayEnd(c *boardClient, m *codec.Message) bool {
	return r.term > 0 && c.token != "" && bytes.Contains(m.Dict, []byte("could not confirm them in time"))
}

// mayHaveEnded reports whether a page may have got that GOODBYE, which it does not see if it has
// closed its connection first.
func (r *boardRelay) mayHaveEnded(p *boardPage) bool { return r.term > 0 && p.conn.isClosed }

func (p *boardPage) checkRelayedEvent(board string, term uint64) {
	r := p.app.access[boardKey{p.user, board}].removal
	if r != nil && r.strangerTerm != 0 && term > r.strangerTerm {
		p.app.world.reportViolation("strangers: %v gets an event of %s in term %d, although %s was removed in term %d",
			p, board, term, p.user, r.strangerTerm)
	}
}

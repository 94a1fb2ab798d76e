package compare

import (
	"cmp"
	"time"

	"kleeblatt/chaos/bench/app"
	"kleeblatt/chaos/bench/lockstep"
	"kleeblatt/chaos/bench/rooms"
	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/wamp"
)

// rows1KB is the number of table rows in a [bench.OrdersPayload] of 1 KB.
const rows1KB = 5

// load is the input of the generator process. Except for CA, Rooms, App and Lockstep, its fields
// are those of [bench.Config].
type load struct {
	Flow                                 string
	Senders, Receivers, Topics, InFlight int
	Sessions, Concurrency                int
	Payload, TableRows                   int
	Acknowledge, Keep, Once              bool
	Rate                                 float64
	Serializer                           wamp.Serializer
	Duration                             time.Duration    // 0: that of the run's options
	Rooms                                *rooms.Config    // if set, the other fields are unused
	App                                  *app.Config      // likewise
	Lockstep                             *lockstep.Config // likewise

	// Set by startedProgram.aim.
	URLs, ReceiverURLs []string
	Realm              string
	CA                 string // the certificate file; "": no TLS
	PIDs               []int
}

// subscribers is one publisher with n subscribers.
func subscribers(n, inFlight int) load {
	return load{Flow: bench.PubSub, Senders: 1, Receivers: n, Topics: 1, InFlight: inFlight}
}

// pairs is n topics, each with one publisher and one subscriber.
func pairs(n, inFlight int) load {
	return load{Flow: bench.PubSub, Senders: n, Receivers: n, Topics: n, InFlight: inFlight}
}

func rpc(callers, callees, inFlight int) load {
	return load{Flow: bench.RPC, Senders: callers, Receivers: callees, InFlight: inFlight}
}

// with returns a modified copy.
func (l load) with(change func(*load)) load {
	change(&l)
	return l
}

// acknowledged returns a copy whose publishers wait for PUBLISHED.
func (l load) acknowledged() load {
	l.Acknowledge = true
	return l
}

// ofJSON returns a copy whose payload is a JSON document with that many rows.
func (l load) ofJSON(rows int) load {
	l.Serializer = wamp.JSON
	l.TableRows = rows
	return l
}

// aim returns a row's load, directed at this program. Addresses that the row has set are kept.
func (p startedProgram) aim(w *row) load {
	l := w.load
	l.Realm, l.PIDs = p.System.Realm, p.PIDs()
	if l.URLs == nil {
		l.URLs = []string{p.url()}
		if len(p.URLs) > 1 {
			l.ReceiverURLs = w.receivers(p.URLs)
		}
	}
	if p.System.Files["cert.pem"] != "" {
		l.CA = p.Fill(0, certFile)
	}
	if l.Flow == bench.PubSub {
		l.Keep = p.keep
		l.Once = p.once
		l.Acknowledge = l.Acknowledge || p.once
	}
	l.Serializer = cmp.Or(l.Serializer, p.serializer, wamp.MsgPack)
	return l
}

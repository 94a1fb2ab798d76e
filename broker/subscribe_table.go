package broker

import (
	"kleeblatt/internal/base/pagedarray"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// subscriptions maps subscription ids to the subscriptions that a worker holds. It has one map per
// match policy, because storing the policy in each entry would add 8 bytes to it.
type subscriptions struct {
	byMatch [wamp.Wildcard + 1]pagedarray.Map[realmTopic]
}

type realmTopic struct {
	realm *route.Realm
	topic string
}

// get returns the subscription with that id, or the zero value if the id is unknown.
func (s *subscriptions) get(id uint64) subscription {
	for match := range s.byMatch {
		if t := s.byMatch[match].Find(id); t != nil {
			return subscription{t.realm, t.topic, wamp.Match(match)}
		}
	}
	return subscription{}
}

func (s *subscriptions) lookup(id uint64) (t subscription, held bool) {
	t = s.get(id)
	return t, t.realm != nil
}

func (s *subscriptions) put(id uint64, t subscription) {
	s.remove(id) // the id may have been reused with another match policy
	s.byMatch[t.match].Put(id, realmTopic{t.realm, t.topic})
}

func (s *subscriptions) remove(id uint64) {
	for match := range s.byMatch {
		s.byMatch[match].Delete(id)
	}
}

func (s *subscriptions) len() (n int) {
	for match := range s.byMatch {
		n += s.byMatch[match].Len()
	}
	return n
}

package cluster

import "kleeblatt/broker/eventstore"

// KeptTopicsToSave returns the kept subscriptions that the node's next run has to know. It returns
// nil if there are none, or if that run can learn them from a peer.
func (c *Cluster) KeptTopicsToSave() *eventstore.Topics {
	if c.HasPeers() {
		return nil
	}
	return c.roster.KeptTopics()
}

// LoadKeptList keeps the subscriptions in a result of eventstore.EncodeKeptList. It must be called
// before the loop's first iteration.
func (c *Cluster) LoadKeptList(list []byte) error {
	subscriptions, err := eventstore.DecodeKeptList(list)
	if err != nil {
		return err
	}

	for _, s := range subscriptions {
		if c.realms.Find([]byte(s.Realm)) != nil {
			c.roster.KeepListed(c.Now(), s)
		}
	}
	return nil
}

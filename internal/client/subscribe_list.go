package client

import (
	"cmp"
	"slices"
)

// Client.subscriptions is in the order of creation, and Client.subscriptionsByTopic has the same
// subscriptions. A client may have tens of thousands, so no change searches all of them. The callers
// hold Client.mu.

func (sub *Subscription) topicKey() subscribedTopic { return subscribedTopic{sub.topic, sub.match} }

func (c *Client) listSubscription(sub *Subscription) {
	if n := len(c.subscriptions); n > 0 {
		sub.listOrder = c.subscriptions[n-1].listOrder + 1
	}
	c.subscriptions = append(c.subscriptions, sub)

	if c.subscriptionsByTopic == nil {
		c.subscriptionsByTopic = map[subscribedTopic][]*Subscription{}
	}
	key := sub.topicKey()
	c.subscriptionsByTopic[key] = append(c.subscriptionsByTopic[key], sub)
}

func (c *Client) unlistSubscription(sub *Subscription) {
	c.subscriptions = withoutSubscription(c.subscriptions, sub)

	key := sub.topicKey()
	if others := withoutSubscription(c.subscriptionsByTopic[key], sub); len(others) > 0 {
		c.subscriptionsByTopic[key] = others
	} else {
		delete(c.subscriptionsByTopic, key)
	}
}

// withoutSubscription removes sub from a list that is sorted by listOrder, if it is there.
func withoutSubscription(list []*Subscription, sub *Subscription) []*Subscription {
	i, found := slices.BinarySearchFunc(list, sub.listOrder, func(o *Subscription, order uint64) int {
		return cmp.Compare(o.listOrder, order)
	})
	if !found || list[i] != sub {
		return list
	}
	return slices.Delete(list, i, i+1)
}

//go:build linux

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// When two servers dial each other at once, each can keep the connection that the other closes as a
// duplicate, so both are lost. The servers dial again after 1 s and a random time of up to 100 ms
// (reConnectToRoute in nats-server). That separates them on a LAN, but not at a round trip of 200
// ms, where they can collide for minutes. Meanwhile the cluster reports that it is healthy, and
// drops the messages of the missing routes. Established routes are not affected, so startCluster
// adds the delay only after prepare.
const (
	// routesPerPeer is the default pool of three routes, and one for the system account.
	routesPerPeer = 4
	// stableRouteAge exceeds the time after which a server dials again.
	stableRouteAge = 1500 * time.Millisecond
)

// checkRoutes returns an error unless every server has all of its routes, and none is new.
func (j *jetStream) checkRoutes(ctx context.Context) error {
	return forNodes(j.all, func(node int) error {
		var status struct {
			Now    time.Time
			Routes []struct{ Start time.Time }
		}
		body, err := j.Get(ctx, node, "http://{host}:{admin}/routez")
		if err := cmp.Or(err, json.Unmarshal(body, &status)); err != nil {
			return err
		}

		stable := 0
		for _, route := range status.Routes {
			if status.Now.Sub(route.Start) >= stableRouteAge {
				stable++
			}
		}
		if wanted := routesPerPeer * (len(j.all) - 1); stable != wanted {
			return fmt.Errorf("%d of %d routes are stable", stable, wanted)
		}
		return nil
	})
}

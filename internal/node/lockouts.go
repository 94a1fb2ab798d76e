package node

import (
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/ops/telemetry"
)

// watchLoginsOf sets the users whose failing logins raise an alarm.
func (n *Node) watchLoginsOf(users []config.User) {
	if n.monitor == nil { // a simulated node has none
		return
	}

	authIDs := make(map[string]bool, len(users))
	for i := range users {
		authIDs[users[i].AuthID] = true
	}
	n.monitor.Lockouts.SetUsers(authIDs)
}

// queryUserActivity implements telemetry.Lockouts.QueryActivity.
func (n *Node) queryUserActivity(authIDs map[string]bool) map[string]telemetry.UserActivity {
	activity := map[string]telemetry.UserActivity{}
	n.clusterExecutor.runAndWait(func() {
		n.cluster.Directory().VisitUserActivity(authIDs, func(authID string, endedSession uint64) {
			a := activity[authID]
			a.HasSession = a.HasSession || endedSession == 0
			a.EndedSession = max(a.EndedSession, endedSession)
			activity[authID] = a
		})
	})
	return activity
}

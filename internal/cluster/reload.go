package cluster

import "kleeblatt/internal/route"

// ReloadRealms calls route.Realms.Reload, starts and stops histories, and releases the retained
// events of removed realms.
func (c *Cluster) ReloadRealms(
	configs []route.RealmConfig,
	templates []route.RealmTemplate,
	principals *route.Principals,
) {
	c.realms.Reload(configs, templates, principals)
	c.storage.reload()
	c.retention.RealmsReloaded()
	c.histories.applyRealmConfigs()
}

package admin

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// Reloaded is the result of a successful reload. It contains the names of settings, but never their
// values.
type Reloaded struct {
	// the configuration keys that have changed and whose new values are in effect
	Changed     []string `json:"changed,omitempty"`
	NeedRestart []string `json:"need_restart,omitempty"` // the changed keys that need a restart
	Warnings    []string `json:"warnings,omitempty"`     // warnings about the new configuration
}

// ClusterReload is the response of POST /reload?all=true. The status is 200 even if nodes have
// failed.
type ClusterReload struct {
	OK    bool         `json:"ok"`    // every node has reloaded
	Nodes []NodeReload `json:"nodes"` // the result of each node, sorted by name
	// the settings that differ between the responding nodes after the reload
	Differences []SettingDifference `json:"differences"`
}

// NodeReload is the result of one node's reload.
type NodeReload struct {
	Node   string `json:"node"`
	Result string `json:"result"`          // one of the Reload constants
	Error  string `json:"error,omitempty"` // why the reload has failed, or why the node is missing
	Reloaded
}

// The values of NodeReload.Result.
const (
	ReloadDone    = "reloaded"
	ReloadFailed  = "failed"  // the node keeps its previous configuration
	ReloadMissing = "missing" // the node is unreachable, or has not responded
)

// SettingDifference describes a setting that should be equal on all nodes, but differs.
type SettingDifference struct {
	Key string `json:"key"` // the setting's key in the configuration file
	// the node names, grouped by their value of the setting; the largest group comes first
	Groups [][]string `json:"groups"`
}

// NotReloaded returns the names of the nodes whose reload has failed or that did not respond.
func (c *ClusterReload) NotReloaded() (nodes []string) {
	for _, n := range c.Nodes {
		if n.Result != ReloadDone {
			nodes = append(nodes, n.Node)
		}
	}
	return nodes
}

func (h *handler) serveReload(w http.ResponseWriter, r *http.Request) {
	if all := r.URL.Query().Get("all"); all == "true" && h.clusterAdmin != nil {
		h.serveClusterReload(w, r)
		return
	}
	h.runAction(w, r, func(params url.Values) (string, error) {
		if params.Has("all") && params.Get("all") != "false" {
			return "", errors.New("all must be true or false")
		}

		result, err := h.operator.Reload()
		auditEntryOf(r).SetReloadOutcome(result, err)
		successText := "The node reloaded its realms, history, users, roles, jwt, certificates and plugins."
		if len(result.NeedRestart) > 0 {
			successText += " Changes to these keys require a restart: " + strings.Join(result.NeedRestart, ", ") + "."
		}
		for _, w := range result.Warnings {
			successText += "\nwarning: " + w
		}
		return successText, err
	})
}

func (h *handler) serveClusterReload(w http.ResponseWriter, r *http.Request) {
	http.NewResponseController(w).SetWriteDeadline(time.Now().Add(actionTimeout))
	action := auditEntryOf(r)
	result, err := h.clusterAdmin.ReloadAll(action.Actor)
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}

	action.addLogFields("nodes", len(result.Nodes))
	if !result.OK {
		action.err = "not reloaded: " + strings.Join(result.NotReloaded(), ", ")
	}
	writeJSON(w, http.StatusOK, result)
}

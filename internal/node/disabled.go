package node

import (
	"strings"

	"kleeblatt/internal/config"
)

// disabledRoute names the setting that enables an HTTP path of the client ports. It returns "" if the path is enabled or unknown.
func (n *Node) disabledRoute(path string) string {
	path = strings.TrimSuffix(path, "/")
	longPoll := n.cfg.LongPoll == config.LongPollOn || n.cfg.LongPoll == config.LongPollAccepted
	switch {
	case n.cfg.Bridge == "" && (path == "/publish" || path == "/call"):
		return "the HTTP bridge is disabled on this node: enable it with the setting bridge: REALM (--bridge REALM)"
	case !longPoll && strings.HasPrefix(path+"/", "/longpoll/"):
		return "long polling is disabled on this node: enable it with the setting longpoll: on (--longpoll on)"
	}
	return ""
}

package node

import (
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/transport"
)

// These tables map the compression modes from the configuration to the workers, and from the
// workers to the transport.
var (
	workerCompression = map[config.Compression]route.Compression{
		config.CompressOff:     route.CompressOff,
		config.CompressOn:      route.CompressOn,
		config.CompressContext: route.CompressContext,
	}
	transportCompression = [...]transport.Compression{
		route.CompressOff:     transport.CompressOff,
		route.CompressOn:      transport.CompressOn,
		route.CompressContext: transport.CompressContext,
	}
)

// offerCompression lets new connections negotiate the highest compression mode that any role in cfg
// needs.
func (n *Node) offerCompression(cfg *config.Config) {
	n.server.OfferCompression(transportCompression[workerCompression[cfg.HighestCompression()]])
}

package node

import (
	"kleeblatt/internal/config"
	"kleeblatt/internal/route"
	"kleeblatt/transport"
)

// The modes of compression, from the configuration to the workers, and from there to the transport.
var (
	workerCompression = map[config.Compression]route.Compression{
		config.CompressOff: route.CompressOff, config.CompressOn: route.CompressOn, config.CompressContext: route.CompressContext,
	}
	transportCompression = [...]transport.Compression{
		route.CompressOff: transport.CompressOff, route.CompressOn: transport.CompressOn,
		route.CompressContext: transport.CompressContext,
	}
)

// offerCompression lets new connections negotiate what any role of cfg may need.
func (n *Node) offerCompression(cfg *config.Config) {
	n.server.OfferCompression(transportCompression[workerCompression[cfg.HighestCompression()]])
}

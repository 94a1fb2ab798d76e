package node

import (
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
)

// Check validates a configuration as far as possible without opening a port or the data directory.
// It returns a description of each plugin.
func Check(cfg *config.Config) (plugins []string, err error) {
	if err := validateRealmsAndWeb(cfg); err != nil {
		return nil, err
	}
	if err := checkPostgres(cfg); err != nil {
		return nil, err
	}
	return checkPlugins(cfg.Plugins)
}

func validateRealmsAndWeb(cfg *config.Config) error {
	configs, templates, err := authKeys{}.buildRealmConfigs(cfg)
	if err != nil {
		return err
	}
	if err := route.ValidateRealms(configs, templates, cfg.Limits.RealmsOnDemand); err != nil {
		return err
	}
	return new(webHandlers).checkBuildSupport(cfg)
}

package node

import (
	"kleeblatt/internal/config"
	"kleeblatt/internal/route"
)

// Check says why no node could start with the configuration, as far as that can be told without a port and
// without the data directory. plugins tells of each plugin what it is.
func Check(cfg *config.Config) (plugins []string, err error) {
	if err := check(cfg); err != nil {
		return nil, err
	}
	return checkPlugins(cfg.Plugins)
}

func check(cfg *config.Config) error {
	configs, templates, err := keys{}.realms(cfg)
	if err != nil {
		return err
	}
	if err := route.Validate(configs, templates, cfg.Limits.RealmsOnDemand); err != nil {
		return err
	}
	return new(web).check(cfg)
}

package scaffold

import (
	"embed"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
)

const (
	// EnvFile holds the secrets of a set-up for containers.
	EnvFile       = ".env"
	gitignoreFile = ".gitignore"
	// containersMarker is in the first line of the files, and distinguishes them from an
	// application's own.
	containersMarker = "kleeblatt init --containers"
)

//go:embed containers
var containerTemplates embed.FS

const containerConfigHeader = `# Written by ` + containersMarker +
	`. All nodes share this file, and .env has its variables.
#
# After a change, with Compose:    docker compose exec n1 kleeblatt reload --all
#                 with Kubernetes: kubectl apply -k .

realms:
  realm1: {retain_for: 30d}                 # the lifetime of retained events
# history: ["realm1,app.public.,match=prefix,per_topic=100,max_age=24h"]`

const containerClusterSettings = `listen: [ws://0.0.0.0:8080/ws]
gossip: 0.0.0.0:7946                        # links use the next port; KLEEBLATT_JOIN names the seeds
cluster_key: {env: KLEEBLATT_CLUSTER_KEY}
identity: {env: KLEEBLATT_IDENTITY}         # never change it: the nodes recognize their stores by it
admin_token: {env: KLEEBLATT_ADMIN_TOKEN}   # for the status page`

// nginxMainTemplate makes a complete configuration of nginx.conf, because the image's own allows
// too few connections.
const nginxMainTemplate = `worker_processes auto;
worker_rlimit_nofile 20000;
events {
    worker_connections 16000;      # each client takes two
}
http {
    %s
}
`

// NewForContainers plans a set-up for Compose and Kubernetes with fresh secrets. Of the options'
// addresses and ports, it uses only Port, which the proxy publishes.
func NewForContainers(o Options, image string) (Setup, error) {
	if err := o.checkNames(); err != nil {
		return Setup{}, err
	}
	if o.Port < 1 || o.Port > math.MaxUint16 {
		return Setup{}, fmt.Errorf("port %d is invalid: choose one from 1 to %d", o.Port, math.MaxUint16)
	}

	config := renderConfig(containerConfigHeader, containerClusterSettings, o)
	env := "# Written by " + containersMarker +
		". Keep this file private, and keep a copy: all nodes need the same secrets.\n"
	for _, s := range secrets {
		config = strings.ReplaceAll(config, "{file: "+s.path+"}", "{env: "+s.variable+"}")
		env += s.variable + "=" + s.generate() + "\n"
	}
	if o.Postgres {
		env += "# The database's URL, as the containers reach it. Put it in single quotes, or Compose cuts it at a $.\n" +
			"# Write a quote within the URL as %27.\nDATABASE_URL=\n"
	}

	site := strings.TrimSpace(renderNginx([]string{"n1:8080", "n2:8080", "n3:8080"}, o.Domain))
	files := []File{
		{gitignoreFile, 0o644, EnvFile + "\n"},
		{EnvFile, 0o600, env},
		{ConfigFile, 0o644, config},
		{"nginx.conf", 0o644, fmt.Sprintf(nginxMainTemplate, strings.ReplaceAll(site, "\n", "\n    "))},
	}

	placeholders := strings.NewReplacer(
		"$IMAGE", image,
		"$CLIENT_PORT", strconv.Itoa(o.Port),
		"$SUBNET", randomSubnet(),
	)
	for _, name := range []string{"compose.yaml", "deployment.yaml", "kustomization.yaml"} {
		template, err := containerTemplates.ReadFile("containers/" + name)
		if err != nil {
			return Setup{}, err
		}
		files = append(files, File{name, 0o644, placeholders.Replace(string(template))})
	}

	return Setup{Files: files, isForContainers: true}, nil
}

// randomSubnet returns the first three bytes of a private network outside Docker's default pools.
// It is random because Docker refuses two projects with the same subnet on one host.
func randomSubnet() string {
	return fmt.Sprintf("10.%d.%d", 200+rand.N(32), rand.N(256))
}

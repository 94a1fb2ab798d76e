//go:build !slim

package main

import (
	"flag"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"kleeblatt/internal/node"
	"kleeblatt/internal/node/scaffold"
)

// initContainers is init --containers.
func initContainers(w io.Writer, dir string, o scaffold.Options, fs *flag.FlagSet) (err error) {
	fs.Visit(func(f *flag.Flag) {
		if slices.Contains([]string{"nodes", "proxy", "gossip-port", "admin-port"}, f.Name) {
			err = usageErrorf(
				"--%s does not apply to --containers, because each container has its own address: remove it", f.Name)
		}
	})
	if err != nil {
		return err
	}

	image := "kleeblatt:" + node.Version
	setup, err := scaffold.NewForContainers(o, image)
	if err != nil {
		return &usageError{err.Error()}
	}

	_, envErr := os.Lstat(filepath.Join(dir, scaffold.EnvFile))
	if err := writeSetup(w, dir, setup); err != nil {
		return err
	}

	if o.Postgres {
		printPostgresSteps(w, "in "+scaffold.EnvFile)
	}
	printContainerSteps(w, dir, image)
	if !o.HasConfig {
		printContainerBackendSteps(w, o)
		return nil
	}

	printKeptConfig(w, o)
	if envErr != nil {
		fmt.Fprintf(w,
			"%s has new secrets. To deploy to a cluster that is already running, use that cluster's file instead.\n",
			scaffold.EnvFile)
	}
	return nil
}

func printContainerSteps(w io.Writer, dir, image string) {
	fmt.Fprintf(w, "\nBuild and load the image %s, in a clone of the kleeblatt repository:\n"+
		"  make image\n  docker load -i bin/kleeblatt.oci.tar\n", image)
	fmt.Fprintf(w, "\nStart three nodes behind one port:\n  cd %s\n", quotePath(dir))

	isPrivate := func(name string) bool {
		info, err := os.Stat(filepath.Join(dir, name))
		return err == nil && info.Mode().Perm()&0o004 == 0
	}
	if isPrivate(".") || isPrivate(scaffold.ConfigFile) {
		fmt.Fprintf(w, "  chmod a+rX . %s    # the nodes run as user 65534\n", scaffold.ConfigFile)
	}
	fmt.Fprint(w, `  docker compose up -d --wait

For Kubernetes, push the image to your registry, set image: in deployment.yaml, and run:
  kubectl apply -k .
There, histories end when all replicas stop. To keep them, use the repository's kubernetes-durable.yaml.
`)
}

func printContainerBackendSteps(w io.Writer, o scaffold.Options) {
	fmt.Fprintf(w,
		"\nPublish as the backend:\n  export KLEEBLATT_SECRET=\"$(sed -n 's/^BACKEND_PASSWORD=//p' .env)\"\n"+
			"  kleeblatt pub --ack --url ws://127.0.0.1:%d/ws --authid backend app.public.news hello\n", o.Port)
	printSigningSteps(w, o.Backend, "HTTP_SECRET from .env", "TOKEN_SECRET from .env")

	u, err := url.Parse(o.Backend)
	if err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()) {
		fmt.Fprintf(w, "\nIn a container, %s is the node itself. Change the backend's URL in %s to one that the\n"+
			"containers reach, and add allow_http: yes if it uses plain HTTP.\n", u.Hostname(), scaffold.ConfigFile)
	}
}

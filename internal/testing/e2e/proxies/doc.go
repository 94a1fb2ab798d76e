// Package proxies tests nginx, HAProxy, Caddy and Apache in front of a cluster, with the
// configurations of the manual.
package proxies

// Webapp is a chat that mounts a node on its own HTTP server. docs/clients/embedding.md explains
// it. Run it with "go run .".
package main

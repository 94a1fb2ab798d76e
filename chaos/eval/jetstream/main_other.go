//go:build !linux

package main

import "log"

func main() {
	log.Fatal("the comparison with JetStream needs Linux, because it uses network namespaces")
}

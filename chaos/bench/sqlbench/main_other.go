//go:build !linux

package main

import "log"

func main() { log.Fatal("sqlbench needs Linux") }

//go:build !(linux || darwin || freebsd)

package boltstore

import "os"

func freeVolumeBytes(*os.File) (bytes int64, isKnown bool) { return 0, false }

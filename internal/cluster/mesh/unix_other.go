//go:build !linux || portable

package mesh

const hasAbstractSockets = false

//go:build !portable

package mesh

const hasAbstractSockets = true

// Package faultproxy forwards stream connections between named parties, and stalls or refuses them
// on request. Faults are exact and last until they are lifted. For delay, jitter and limited
// bandwidth, use internal/testing/degrade.
package faultproxy

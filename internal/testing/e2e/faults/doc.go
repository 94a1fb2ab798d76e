// Package faults tests nodes that are killed, suspended or fed hostile input.
package faults

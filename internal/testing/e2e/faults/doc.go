// Package faults tests nodes that are killed, suspended or fed hostile input, and the alarms that they raise.
package faults
